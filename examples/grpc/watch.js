// Prints the services, and then each change of one: once and in order, also when managers fail.
//
//   node watch.js FOLDER
//
// FOLDER is what `swarm-cli token unpack` wrote. Each line has a version, an action and a name.
import { setTimeout as sleep } from "node:timers/promises";
import grpc from "@grpc/grpc-js";
import { call, connect, run } from "./connect.js";

const SILENCE_MS = 15_000; // three heartbeats
const PAUSE_MS = 200;
// A connection that breaks in the middle of a stream can end it with any of these.
const { UNAVAILABLE, CANCELLED, INTERNAL, DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED, OUT_OF_RANGE } = grpc.status;
const TRANSIENT = [UNAVAILABLE, CANCELLED, INTERNAL, DEADLINE_EXCEEDED, RESOURCE_EXHAUSTED];

// Prints all services, and returns the version that they were read at.
async function list(control) {
  const { services, version } = await call(control, "ListServices", {});
  console.error(`Listed at version ${version}.`);
  for (const service of services) console.log(version, "LISTED", service.spec.annotations.name);
  return version;
}

// Yields the messages of one stream, and cancels it if its manager falls silent.
async function* watch(control, version) {
  const stream = control.Watch({ kinds: ["OBJECT_KIND_SERVICE"], resume_from: version, heartbeats: true });
  stream.on("metadata", () => console.error(`Watching at ${stream.getPeer()}.`));
  const silence = setTimeout(() => stream.cancel(), SILENCE_MS);
  try {
    for await (const message of stream) {
      yield message;
      silence.refresh();
    }
  } finally {
    clearTimeout(silence);
  }
}

async function main(folder) {
  if (!folder) throw new Error("usage: node watch.js FOLDER");
  const control = await connect(folder);
  let version = await list(control);
  // gRPC retries a stream only until its first message. After that, only we know where to resume.
  for (;;) {
    try {
      version ??= await list(control);
      for await (const message of watch(control, version)) {
        for (const { action, object } of message.events) {
          console.log(message.version, action, object.service.spec.annotations.name);
        }
        version = message.version;
      }
    } catch (error) {
      if (error.code === OUT_OF_RANGE) version = null; // the managers have forgotten it, so list again
      else if (!TRANSIENT.includes(error.code)) throw error;
      console.error(error.details);
    }
    await sleep(PAUSE_MS);
  }
}

run(main);
