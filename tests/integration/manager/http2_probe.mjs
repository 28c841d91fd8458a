// node http2_probe.mjs FOLDER ADDRESS: pings a manager without any call, then prints how it refuses two calls.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import http2 from "node:http2";
import { promisify } from "node:util";

const [folder, address] = process.argv.slice(2);
const [ca, cert, key] = ["ca.crt", "client.crt", "client.key"].map((name) => readFileSync(`${folder}/${name}`));
const session = http2.connect(`https://${address}`, { ca, cert, key, servername: "swarm-manager" });
await once(session, "remoteSettings");
for (let count = 0; count < 10; count++) await promisify(session.ping).call(session);

// A service named "x", and a watch from version 16,383.
for (const [method, message] of Object.entries({ GetService: [0x0a, 1, 0x78], Watch: [0x10, 0xff, 0x7f] })) {
  const path = `/swarm.v1.Control/${method}`;
  const call = session.request({ ":method": "POST", ":path": path, "content-type": "application/grpc", te: "trailers" });
  call.end(Buffer.from([0, 0, 0, 0, message.length, ...message]));
  const [headers] = await once(call, "response");
  console.log(method, headers["grpc-status"]);
}
session.destroy();
