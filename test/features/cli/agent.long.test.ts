import { existsSync } from "node:fs";
import { copyFile, readFile, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { expect, test } from "vitest";
import { findPython } from "../../../scripts/python.mjs";
import { createApp } from "../../../src/index.ts";
import { type RpcTlsOptions, rpcTask } from "../../../src/kinds/rpc/index.ts";
import { CERTIFICATES } from "../../support/certificates.ts";
import { Witness } from "../commands/support/witness.ts";
import { KEY_A, KEY_B, withKeys } from "../encryption/keys.ts";
import { makeSandbox } from "./command.ts";

const FLAGS = ["--name", "node-7", "--method", "disk.format=./method"];

/** A folder with `script` as its file `method`, and a worker whose task calls node-7. */
async function openNode(script: string, tls?: RpcTlsOptions, options = {}) {
  const sandbox = await makeSandbox();
  const path = (name: string) => join(sandbox.directory, name);
  await writeFile(path("method"), script, { mode: 0o755 });
  const task = rpcTask<object, unknown>({
    name: "format",
    agent: "node-7",
    method: "disk.format",
    ...(tls && { tls }),
  });
  const app = await createApp({ store: sandbox.store, tasks: [task], ...options });
  const worker = app.createWorker({ drain: 0 });
  await worker.start();
  return {
    sandbox,
    path,
    task,
    app,
    worker,
    start: async (args = FLAGS) => {
      const agent = sandbox.start("agent", ...args);
      await agent.line("stdout", (line) => line.includes("agent registered"));
      return agent;
    },
    untilFile: (name: string) => expect.poll(() => existsSync(path(name))).toBe(true),
    [Symbol.asyncDispose]: async () => {
      await app.close();
      await sandbox[Symbol.asyncDispose]();
    },
  };
}

async function expectReboot(script: string): Promise<void> {
  await using node = await openNode(script);
  const agent = await node.start();
  const handle = await node.task.delay({});
  await node.untilFile("runs");
  agent.signal("SIGTERM");
  expect(await agent.ended).toMatchObject({ code: 0, stderr: "" });
  await node.start();
  expect(await handle.result()).toBe("rebooting");
  expect(await readFile(node.path("runs"), "utf8")).toBe("run\n");
}

test("agent: a program runs once through a deploy of workers and a drain", async () => {
  await using node = await openNode("echo run >>runs; until [ -e go ]; do sleep 0.05; done; cat");
  await node.start();
  const handle = await node.task.delay({ device: "sdb" });
  await node.untilFile("runs");
  await node.worker.stop();
  await node.app.agents.drain("node-7");
  await node.app.createWorker().start();
  await writeFile(node.path("go"), "");
  expect(await handle.result()).toEqual({ device: "sdb" });
  expect(await readFile(node.path("runs"), "utf8")).toBe("run\n");
});

test("agent: a program that its own shutdown kills succeeds when the agent is back", () =>
  expectReboot("echo reboot 15m >&3; read -r ok <&3 && echo rebooting; echo run >>runs; kill $$"));

test("agent: the same in Python, which need not flush its output", async () => {
  findPython();
  await expectReboot(`#!/usr/bin/env python3
import os
os.write(3, b"reboot 15m\\n")
if os.read(3, 3): print("rebooting")
os.system("echo run >>runs; kill 0")
`);
});

test.each([
  ["reboot 15m", false],
  ["reboot 15m interrupt", true],
])("agent: beside a format, %s is answered at once: %s", async (line, interrupts) => {
  await using node = await openNode(`
    if grep -q device; then
      touch formats; until [ -e go ]; do sleep 0.05; done; touch formatted
    else
      echo ${line} >&3; read -r ok <&3 && ls >seen.new && mv seen.new seen
    fi`);
  await node.start();
  await node.task.delay({ device: "sdb" });
  await node.untilFile("formats");
  const { id } = await node.task.delay({});
  const why = async () => JSON.stringify(await node.app.tasks.why(id));
  if (interrupts) await node.untilFile("seen");
  else await expect.poll(why).toContain("Its method waits for format");
  await writeFile(node.path("go"), "");
  await node.untilFile("seen");
  expect((await readFile(node.path("seen"), "utf8")).includes("formatted")).toBe(!interrupts);
});

test("agent: SIGKILL leaves no child of a program running", async () => {
  await using witness = await Witness.open();
  await using node = await openNode(`"${process.execPath}" child.cjs & wait`);
  await writeFile(node.path("child.cjs"), `process.on("SIGTERM", () => {}); ${witness.greeting}`);
  const agent = await node.start();
  await node.task.delay({});
  await witness.arrived(1);
  agent.signal("SIGKILL");
  await witness.gone();
});

test("agent: SIGKILL also ends children in other process groups, and stopped ones", async () => {
  await using witness = await Witness.open();
  const child = `"${process.execPath}" child.cjs`;
  await using node = await openNode(
    `#!/bin/bash\ntimeout 600 ${child} &\nset -m\n${child} &\n${child} stop &\nsleep 600`,
  );
  const stop = 'if (process.argv[2]) process.kill(process.pid, "SIGSTOP");';
  await writeFile(node.path("child.cjs"), `${witness.greeting}.on("connect", () => { ${stop} })`);
  const agent = await node.start();
  await node.task.delay({});
  await witness.arrived(3);
  agent.signal("SIGKILL");
  await witness.gone();
});

test("agent: after a cancel, a node is drained only when a command under timeout is gone", async () => {
  await using node = await openNode("timeout 600 sh child >/dev/null 2>&1; echo formatted");
  // It needs longer for its cleanup than output is waited for.
  const child = "trap 'trap \"\" TERM; sleep 2; touch cleaned; exit' TERM; touch began; sleep 600";
  await writeFile(node.path("child"), child);
  await node.start();
  const handle = await node.task.delay({});
  await node.untilFile("began");
  await node.app.tasks.cancel(handle.id);
  const drained = await node.sandbox.start("agents", "drain", "node-7", "--wait=1m").ended;
  expect({ code: drained.code, cleaned: existsSync(node.path("cleaned")) }).toEqual({
    code: 0,
    cleaned: true,
  });
});

test("agent: a program has no file of the store", async () => {
  await using node = await openNode("cd /proc/$$/fd; echo $(readlink *)");
  await node.start();
  const files = await (await node.task.delay({})).result();
  expect(files).toContain(node.path("method"));
  expect(files).not.toContain(node.path("store"));
});

test("agent: a script that gets a byte-order mark after the start is refused", async () => {
  await using node = await openNode("true");
  await node.start();
  await writeFile(node.path("method"), "\ufeff#!/bin/bash\necho wiped");
  await expect((await node.task.delay({})).result()).rejects.toThrow("byte-order mark");
});

test("agent: paths are relative to the file, flags win, and the store stays secret", async () => {
  const { ca, clientCert: cert, clientKey: key, serverCert, serverKey } = CERTIFICATES;
  await using node = await openNode('echo "$ETASK_AGENT $PWD <$ETASK_STORE>"', { ca, cert, key });
  await copyFile(serverKey, node.path("node.key"));
  const config = {
    store: "embedded:store",
    name: "other",
    labels: { zone: "a", rack: "1" },
    tls: { cert: serverCert, key: "node.key", ca },
    methods: { "disk.format": "./method" },
  };
  await writeFile(node.path("agent.json"), `\ufeff${JSON.stringify(config)}`);
  await using elsewhere = await makeSandbox();
  const agent = elsewhere.start(
    "agent",
    "--config",
    node.path("agent.json"),
    "--name=node-7",
    "--label=zone=b",
  );
  await agent.line("stdout", (line) => line.includes("agent registered"));
  expect((await node.app.agents.nodes()).items).toMatchObject([
    { labels: { zone: "b", rack: "1" } },
  ]);
  expect(await (await node.task.delay({})).result()).toBe(`node-7 ${node.sandbox.directory} <>`);
});

test("agent: --keys-file reads one key per line, and never prints a bad one", async () => {
  await using node = await openNode("cat", undefined, withKeys(KEY_A, KEY_B));
  const flags = [...FLAGS, "--keys-file", "keys"];
  await writeFile(node.path("keys"), `# current\n${KEY_A}\n\ntoo-short-a-secret\n`);
  const { code, stderr } = await node.sandbox.start("agent", ...flags).ended;
  expect({ code, stderr }).toEqual({ code: 2, stderr: expect.stringContaining("line 4") });
  expect(stderr).not.toContain("too-short-a-secret");
  await writeFile(node.path("keys"), `\ufeff${KEY_B} # new\r\n\r\n# old\r\n${KEY_A}\r\n`);
  await node.start(flags);
  expect(await (await node.task.delay({ device: "sdb" })).result()).toEqual({ device: "sdb" });
});

test("agent: the Python example formats one disk and refuses another", async () => {
  findPython();
  await using node = await openNode("");
  await node.start(["--config", resolve("examples/python-agent/agent.json"), "--port", "0"]);
  const format = async (device: string) => (await node.task.delay({ device })).result();
  expect(await format("/dev/sdb")).toEqual({ formatted: "/dev/sdb" });
  await expect(format("/dev/sda")).rejects.toThrow("/dev/sda is mounted");
});

test.each([
  ["import os\n", "must begin with #!"],
  ["\ufeff#!/usr/bin/env python3\n", "format.py is saved as UTF-8 with a byte-order mark"],
  ["#!/bin/sh\r\n", "Windows line endings"],
  ["#!/usr/bin/env python0\n", "Program not found: python0"],
])("agent: the script %j is refused at the start", async (text, message) => {
  await using sandbox = await makeSandbox();
  const file = join(sandbox.directory, "format.py");
  await writeFile(file, text, { mode: 0o755 });
  const ended = await sandbox.etask("agent", "--name=n", `--method=m=${file}`);
  expect(ended).toMatchObject({ code: 2, stderr: expect.stringContaining(message) });
});
