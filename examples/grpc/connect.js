// One channel to all managers. gRPC itself notices a lost manager, and repeats a call at another one.
import { lookup } from "node:dns/promises";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import grpc from "@grpc/grpc-js";
import protoLoader from "@grpc/proto-loader";

const MIB = 1024 * 1024;
const DEADLINE_MS = 120_000; // for all attempts of a call together: gRPC does not retry after it
const OPTIONS = {
  "grpc.service_config": readFileSync(new URL("service-config.json", import.meta.url), "utf8"),
  // A machine that loses power closes no connection. Only a ping finds that out.
  "grpc.keepalive_time_ms": 5000,
  "grpc.keepalive_timeout_ms": 5000,
  "grpc.keepalive_permit_without_calls": 1,
  "grpc.max_reconnect_backoff_ms": 2000,
  // gRPC does not retry a request that exceeds these buffers.
  "grpc.per_rpc_retry_buffer_size": 24 * MIB,
  "grpc.retry_buffer_size": 48 * MIB,
  "grpc.max_receive_message_length": 256 * MIB,
  "grpc.enable_http_proxy": 0, // a proxy would be asked for the whole list as one address
};

// Returns a client of swarm.v1.Control. `folder` is what `swarm-cli token unpack` wrote.
export async function connect(folder) {
  const read = (name) => readFileSync(join(folder, name));
  const { managers, server_name } = JSON.parse(read("connection.json"));
  const definition = protoLoader.loadSync("swarm_api/control.proto", {
    includeDirs: [join(folder, "proto")],
    keepCase: true,
    enums: String,
    longs: String,
    defaults: true,
  });
  const { Control } = grpc.loadPackageDefinition(definition).swarm.v1;
  const tls = grpc.credentials.createSsl(read("ca.crt"), read("client.key"), read("client.crt"));
  return new Control(await target(managers), tls, { ...OPTIONS, "grpc.ssl_target_name_override": server_name });
}

// Makes a call that has one answer.
export function call(control, method, request) {
  return new Promise((resolve, reject) => {
    const deadline = Date.now() + DEADLINE_MS;
    control[method](request, { deadline }, (error, reply) => (error ? reject(error) : resolve(reply)));
  });
}

// Runs a program and exits. Node.js would otherwise wait for its attempt to connect to a silent manager.
export async function run(main) {
  try {
    await main(...process.argv.slice(2));
  } catch (error) {
    console.error(error.details ?? error.message);
    process.exitCode = 1;
  }
  process.stdout.write("", () => process.exit());
}

// Returns a target such as "ipv4:10.0.0.1:2377,10.0.0.2:2377". It takes no host names, and only one family.
async function target(managers) {
  const lookups = await Promise.allSettled(managers.map(resolve));
  const found = lookups.flatMap(({ value }) => value ?? []);
  if (found.length === 0) throw new Error(`None of the managers has an address: ${managers.join(", ")}.`);
  if (found.every(({ family }) => family === 4)) {
    return `ipv4:${found.map(({ address, port }) => `${address}:${port}`)}`;
  }
  return `ipv6:${found.map(({ address, family, port }) => `[${family === 4 ? "::ffff:" : ""}${address}]:${port}`)}`;
}

async function resolve(manager) {
  const [, host, port = 2377] = manager.match(/^\[?(.+?)\]?(?::(\d+))?$/);
  const addresses = await lookup(host, { all: true });
  return addresses.map((address) => ({ ...address, port }));
}
