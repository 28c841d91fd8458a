// Deploys a compose file and waits until its services run.
//
//   node deploy.js FOLDER STACK FILE [NAME=VALUE...]
//
// FOLDER is what `swarm-cli token unpack` wrote.
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { call, connect, run } from "./connect.js";

const SUCCEEDED = ["VERDICT_CONVERGED", "VERDICT_STOPPED"];
const WAIT_MS = 300_000;

async function waitFor(control, services, version) {
  const request = { services, since_version: version }; // the verdict is on this deploy, whatever came after it
  for (const end = Date.now() + WAIT_MS; Date.now() < end; ) {
    const { progress } = await call(control, "WaitServices", request);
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
  const control = await connect(folder);
  const { changes, warnings, version } = await call(control, "DeployStack", {
    name,
    source: readFileSync(file, "utf8"),
    compose: { variables: Object.fromEntries(assignments.map((text) => text.split(/=(.*)/s))) },
    request_id: randomUUID(), // the same in every attempt, so that the deploy happens once
  });
  for (const warning of warnings) console.error(warning);
  for (const change of changes) console.log(change.name, change.action);
  const services = changes.filter((change) => change.kind === "OBJECT_KIND_SERVICE");
  await waitFor(control, services.map((change) => change.name), version);
}

run(main);
