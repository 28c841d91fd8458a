// What users of dockerode do. It prints one JSON object: the error of each check, which is empty if it passed.
const assert = require("node:assert/strict");
const { once } = require("node:events");
const { mkdtempSync, writeFileSync } = require("node:fs");
const { PassThrough } = require("node:stream");
const { text } = require("node:stream/consumers");
const Docker = require("dockerode");

const docker = new Docker();
const IMAGE = "busybox:local";
const RACE_ROUNDS = 10;

async function started(options) {
  const container = await docker.createContainer({ Image: IMAGE, Cmd: ["sleep", "300"], ...options });
  await container.start();
  return container;
}

async function outputOf(container, command, input) {
  const exec = await container.exec({ Cmd: command, AttachStdin: true, AttachStdout: true });
  const stream = await exec.start({ hijack: true, stdin: true });
  const output = new PassThrough();
  docker.modem.demuxStream(stream, output, output);
  stream.end(input);
  await once(stream, "end");
  return text(output.end());
}

async function buildAndRun(version) {
  const context = mkdtempSync(`${process.env.HOME}/build-`);
  writeFileSync(`${context}/Dockerfile`, `FROM ${IMAGE}\nRUN echo ${version} > /note\n`);
  await text(await docker.buildImage({ context, src: ["Dockerfile"] }, { t: "dockerode:1", version }));
  const container = await started({ Image: "dockerode:1" });
  assert.equal(await outputOf(container, ["cat", "/note"]), `${version}\n`);
  await container.remove({ force: true });
}

const checks = {
  async "the exit code outlives AutoRemove"() {
    for (let round = 0; round < RACE_ROUNDS; round++) {
      const options = { HostConfig: { AutoRemove: true } };
      const [result] = await docker.run(IMAGE, ["sh", "-c", "exit 3"], new PassThrough(), options);
      assert.equal(result.StatusCode, 3);
    }
  },

  async "a command gets its input"() {
    const container = await started();
    assert.equal(await outputOf(container, ["tr", "a-z", "A-Z"], "hello"), "HELLO");
    await container.remove({ force: true });
  },

  async "a container is made again from its inspection"() {
    const old = await started({ name: "dockerode", Env: ["A=1"], HostConfig: { Binds: ["dockerode:/data"] } });
    await outputOf(old, ["tee", "/data/note"], "kept");
    const { Config, HostConfig } = await old.inspect();
    await old.remove({ force: true });
    const fresh = await started({ name: "dockerode", ...Config, HostConfig });
    assert.equal(await outputOf(fresh, ["sh", "-c", "cat /data/note; echo $A"]), "kept1\n");
    await fresh.remove({ force: true });
  },

  "a build runs": () => buildAndRun("1"),
  "a build with BuildKit runs": () => buildAndRun("2"),
};

async function main() {
  const errors = {};
  for (const [name, check] of Object.entries(checks)) {
    errors[name] = await check().then(() => "", String);
  }
  // A failed check can leave a stream open, which would keep the process alive.
  process.stdout.write(JSON.stringify(errors), () => process.exit());
}

main();
