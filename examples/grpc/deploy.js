// Deploys a compose file and waits until its services run.
//
//   node deploy.js FOLDER STACK FILE [NAME=VALUE...]
//
// FOLDER is what `swarm-cli token unpack` wrote.
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import grpc from "@grpc/grpc-js";
import protoLoader from "@grpc/proto-loader";

const RETRIED = [grpc.status.UNAVAILABLE, grpc.status.DEADLINE_EXCEEDED, grpc.status.RESOURCE_EXHAUSTED];
const SUCCEEDED = ["VERDICT_CONVERGED", "VERDICT_STOPPED"];
const ATTEMPTS = 10;
const WAIT_MS = 300_000;

// Returns a function that makes one call, at any manager that answers.
function connect(folder) {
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
  const clients = managers.map((address) => new Control(address, tls, { "grpc.ssl_target_name_override": server_name }));

  return async (method, request) => {
    for (let attempt = 1; ; attempt++) {
      try {
        return await new Promise((resolve, reject) => {
          const deadline = Date.now() + 40_000;
          clients[0][method](request, { deadline }, (error, reply) => (error ? reject(error) : resolve(reply)));
        });
      } catch (error) {
        if (!RETRIED.includes(error.code) || attempt === ATTEMPTS) throw error;
        clients.push(clients.shift());
        await sleep(200 * attempt);
      }
    }
  };
}

async function waitFor(call, services, version) {
  const request = { services, since_version: version }; // the verdict is on this deploy, whatever came after it
  for (const end = Date.now() + WAIT_MS; Date.now() < end; ) {
    const { progress } = await call("WaitServices", request);
    for (const [name, { verdict, reason }] of Object.entries(progress)) {
      console.log(name, verdict, reason);
      if (verdict !== "VERDICT_WAITING" && !SUCCEEDED.includes(verdict)) throw new Error(`${name} did not converge.`);
    }
    if (Object.values(progress).every(({ verdict }) => SUCCEEDED.includes(verdict))) return;
  }
  throw new Error("The services did not converge in time.");
}

async function main(folder, name, file, ...assignments) {
  if (!file) throw new Error("usage: node deploy.js FOLDER STACK FILE [NAME=VALUE...]");
  const call = connect(folder);
  const { changes, warnings, version } = await call("DeployStack", {
    name,
    source: readFileSync(file, "utf8"),
    compose: { variables: Object.fromEntries(assignments.map((text) => text.split(/=(.*)/s))) },
    request_id: randomUUID(), // the same in every attempt, so that the deploy happens once
  });
  for (const warning of warnings) console.error(warning);
  for (const change of changes) console.log(change.name, change.action);
  const services = changes.filter((change) => change.kind === "OBJECT_KIND_SERVICE");
  await waitFor(call, services.map((change) => change.name), version);
}

main(...process.argv.slice(2)).catch((error) => {
  console.error(error.details ?? error.message);
  process.exitCode = 1;
});
