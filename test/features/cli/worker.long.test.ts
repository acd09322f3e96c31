import { mkdir, writeFile } from "node:fs/promises";
import { hostname } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, test } from "vitest";
import { HANG_MS } from "../../support/hang.ts";
import { APP, jsonLines, makeSandbox, type Running, type Sandbox } from "./command.ts";

const INDEX = pathToFileURL(join(import.meta.dirname, "../../../dist/index.js")).href;

const started = (line: string) => line.includes("worker started");
const stopping = (line: string) => line.includes("stopping");

/** Starts a worker and lets it run one task that ends when the file is there. */
async function holdOne(
  sandbox: Sandbox,
  ...args: string[]
): Promise<{ worker: Running; file: string }> {
  const file = join(sandbox.directory, "until");
  await sandbox.within((app) => app.tasks.enqueue("test.hold", { until: file }, { id: "held" }));
  const worker = sandbox.start("worker", "--app", APP, "--log-level", "debug", ...args);
  await worker.line("stdout", (line) => line.includes("task taken"));
  return { worker, file };
}

test("worker: SIGTERM lets running tasks end, then the code is 0", async () => {
  await using sandbox = await makeSandbox();
  const { worker, file } = await holdOne(sandbox);
  worker.signal("SIGTERM");
  // What sends to a whole process group often sends to us once more.
  worker.signal("SIGTERM");
  await worker.line("stdout", stopping);
  await writeFile(file, "");
  const { code, stdout, stderr } = await worker.ended;
  expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
  const task = await sandbox.within((app) => app.backend.get("held"));
  expect(task).toMatchObject({ state: "succeeded", result: "held", attempt: 1 });

  const log = jsonLines(stdout);
  const events = log.flatMap(({ event }) => (event === undefined ? [] : [event]));
  const ofBeat = (event: unknown) => String(event).startsWith("etask:beat:");
  // Whether the host has room is known a second after the start, if the worker lives so long.
  const ofRoom = (event: unknown) => event === "etask:worker:room";
  expect(events.filter((event) => !ofBeat(event) && !ofRoom(event))).toEqual([
    "etask:worker:started",
    "etask:task:taken",
    "etask:worker:stopping",
    "etask:task:finished",
    "etask:worker:stopped",
  ]);
  // On a busy machine, the Beat may have lost its lease and an earlier term.
  expect(events.filter(ofBeat).slice(-2)).toEqual(["etask:beat:elected", "etask:beat:resigned"]);
  expect(log.find(({ event }) => event === "etask:worker:started")).toMatchObject({
    level: "info",
    msg: "worker started",
    time: expect.stringMatching(/^\d{4}-.*Z$/),
    kinds: ["math.sum", "test.fail", "test.flow", "test.hold"],
    queues: ["default"],
  });
  expect(stdout).not.toContain("never logged");
  expect(stdout).not.toContain(file);
});

test("worker: a handler that throws says so where it runs, with its error and its place", async () => {
  await using sandbox = await makeSandbox();
  const worker = sandbox.start("worker", "--app", APP);
  await sandbox.within((app) => app.tasks.enqueue("test.fail", undefined, { id: "f1" }));
  const line = await worker.line("stdout", (text) => text.includes("task failed"));
  expect(JSON.parse(line)).toMatchObject({
    level: "error",
    event: "etask:task:finished",
    id: "f1",
    name: "test.fail",
    attempt: 1,
    error: "Error: the disk is on fire \u001b[31m",
    stack: expect.stringMatching(/^at .*app\.\w+:\d+/),
  });
  expect(line).not.toContain("\u001b");
});

test("worker: what does not end within --drain goes back to its queue", async () => {
  await using sandbox = await makeSandbox();
  const { worker } = await holdOne(sandbox, "--drain", "0");
  worker.signal("SIGINT");
  const { code, stdout } = await worker.ended;
  expect(code).toBe(0);
  const stopped = jsonLines(stdout).find(({ event }) => event === "etask:worker:stopped");
  expect(stopped).toMatchObject({ released: 1 });
  const task = await sandbox.within((app) => app.backend.get("held"));
  expect(task).toMatchObject({ state: "pending", attempt: 0 });
});

test("worker: it goes on when nobody reads its log any more, and stops when its terminal closes", async () => {
  await using sandbox = await makeSandbox();
  const tasks = `import { defineTask } from ${JSON.stringify(INDEX)};
    const run = (text) => (console.log(text), console.error(text), text);
    export const say = defineTask({ name: "say", run });`;
  await writeFile(join(sandbox.directory, "tasks.mjs"), tasks);
  const worker = sandbox.start("worker", "--app", "tasks.mjs", "--log-level", "debug");
  await worker.line("stdout", started);
  worker.child.stdout?.destroy();
  worker.child.stderr?.destroy();
  const results = await sandbox.within(async (app) => {
    const said = [];
    for (const text of ["one", "two", "three"]) {
      const handle = await app.tasks.enqueue("say", text);
      said.push(await handle.result({ timeout: HANG_MS }));
    }
    return said;
  });
  expect(results).toEqual(["one", "two", "three"]);
  worker.signal("SIGHUP");
  expect(await worker.ended).toMatchObject({ code: 0 });
});

for (const [name, code] of [
  ["SIGTERM", 143],
  ["SIGINT", 130],
] as const) {
  test(`worker: a second ${name} ends it at once with ${code}`, async () => {
    await using sandbox = await makeSandbox();
    const { worker } = await holdOne(sandbox);
    worker.signal(name);
    await worker.line("stdout", stopping);
    // Whoever is impatient presses again and again.
    const pressing = setInterval(() => worker.signal(name), 100);
    const ended = await worker.ended;
    clearInterval(pressing);
    expect(ended.code).toBe(code);
  });
}

test("worker: options that are wrong are code 2, an app without tasks too", async () => {
  await using sandbox = await makeSandbox();
  await writeFile(join(sandbox.directory, "empty.mjs"), "export const helper = () => 1;");
  const empty = await sandbox.etaskWith({}, "worker", "--app", "empty.mjs");
  expect(empty.code).toBe(2);
  expect(empty.stderr).toMatch(/exports no task.*It exports helper/);
  const ttl = await sandbox.etask("worker", "--app", APP, "--lease-ttl", "1ms");
  expect({ code: ttl.code, stdout: ttl.stdout }).toEqual({ code: 2, stdout: "" });
  expect(ttl.stderr).toMatch(/--lease-ttl must be .*\(INVALID_OPTIONS\)/s);
});

const SOURCES = {
  "TypeScript in an ES package": ["app.ts", '{"type":"module"}'],
  "TypeScript in a package that says nothing": ["app.ts", undefined],
  "TypeScript that says itself what it is": ["app.mts", undefined],
} as const;

for (const [what, [file, manifest]] of Object.entries(SOURCES)) {
  test(`worker: an app in ${what} is compiled on this Node`, async () => {
    await using sandbox = await makeSandbox();
    const folder = join(sandbox.directory, "app");
    await mkdir(folder);
    if (manifest !== undefined) await writeFile(join(folder, "package.json"), manifest);
    await writeFile(join(folder, "level.ts"), "export enum Level { High = 7 }\n");
    await writeFile(
      join(folder, file),
      `import { defineTask, BaseTask } from ${JSON.stringify(INDEX)};
       import { Level } from "./level.js";
       class Twice extends BaseTask<number, number> {
         readonly name = "twice";
         constructor(private readonly factor: number) { super(); }
         run(input: number): number { return input * this.factor * Level.High; }
       }
       export { Level };
       export const list = [new Twice(2)];
       export const other = defineTask({ name: "other", run: (): void => {} });
       export default other;`,
    );
    const worker = sandbox.start("worker", "--app", join("app", file));
    const line = await worker.line("stdout", started);
    expect(JSON.parse(line).kinds).toEqual(["other", "twice"]);
    const result = await sandbox.within(async (app) =>
      (await app.tasks.enqueue("twice", 3)).result(),
    );
    expect(result).toBe(42);
    worker.signal("SIGTERM");
    expect((await worker.ended).code).toBe(0);
  });
}

test("workers list: says why a worker leaves a place free while a task waits", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within(async (app) => {
    await app.queues.pause("default");
    await app.tasks.enqueue("test.hold", {});
  });
  const worker = sandbox.start("worker", "--app", APP);
  const last = async () =>
    (await sandbox.etask("workers", "list")).stdout.trimEnd().split("\n").at(-1);
  await expect
    .poll(last)
    .toMatch(
      /^Worker \w{16} has a free slot and starts no tasks from queue default, which is paused, for \d+s\.$/,
    );
  worker.signal("SIGTERM");
  expect((await worker.ended).code).toBe(0);
});

test("workers and queues: show who works, what waits and what runs", async () => {
  await using sandbox = await makeSandbox();
  const none = await sandbox.etask("workers", "list");
  expect(none).toMatchObject({
    code: 0,
    stdout: "",
    stderr: expect.stringMatching(/\nNo live workers\.$/),
  });
  expect((await sandbox.etask("queues", "list")).stderr).toMatch(/^No queues/m);

  const { worker } = await holdOne(sandbox, "--queue", "default", "mail", "--concurrency", "7");
  await sandbox.within((app) => app.tasks.enqueue("x", undefined, { queue: "other" }));
  const { pid } = worker;
  const [workers, queues, workersJson, queuesJson] = await Promise.all([
    sandbox.etask("workers", "list"),
    sandbox.etask("queues", "list"),
    sandbox.etask("workers", "list", "--json"),
    sandbox.etask("queues", "list", "--json"),
  ]);
  expect(workers.stdout.split("\n")[0]).toMatch(
    /^ID +HOST +PID +QUEUES +TASK TYPES +CONCURRENCY +RUNNING +SINCE +IDLE WORK$/,
  );
  expect(workers.stdout.split("\n")[1]).toContain(
    `${pid}  default,mail  math.sum,test.fail,test.flow,test.hold  7            1        `,
  );
  expect(queues.stdout.replace(/\d+s +/, "0s      ").split("\n")).toEqual([
    "QUEUE    WAITING  OLDEST  RUNNING  SCHEDULED  FAILED  WORKERS  STATE",
    "default  0        -       1        0          0       1        active",
    "mail     0        -       0        0          0       1        active",
    "other    1        0s      0        0          0       0        active",
  ]);
  const [{ room }] = jsonLines(workersJson.stdout) as [{ room?: object }];
  expect(jsonLines(workersJson.stdout)).toEqual([
    {
      id: expect.stringMatching(/^[0-9a-f]{16}$/),
      name: hostname(),
      host: hostname(),
      pid,
      version: expect.any(String),
      queues: ["default", "mail"],
      kinds: ["math.sum", "test.fail", "test.flow", "test.hold"],
      concurrency: 7,
      // Absent in its first second.
      ...(room && { room }),
      running: 1,
      runningExact: true,
      startedAt: expect.any(String),
      revision: expect.any(Number),
    },
  ]);
  expect(jsonLines(queuesJson.stdout).at(-1)).toEqual({
    queue: "other",
    waiting: 1,
    waitingIdle: 0,
    settings: {},
    revision: 0,
    oldestAt: expect.any(String),
    waitingSince: expect.any(String),
    oldestExact: true,
    running: 0,
    runningExact: true,
    scheduled: 0,
    scheduledExact: true,
    failed: 0,
    failedExact: true,
    workers: 0,
    slots: 0,
  });
});

test("worker: TypeScript needs no folder for temporary files", async () => {
  await using sandbox = await makeSandbox();
  const file = join(sandbox.directory, "tasks.ts");
  const task = 'defineTask({ name: "typed", isolate: "process", run: (n: number) => n + 1 })';
  await writeFile(file, `import { defineTask } from "${INDEX}"; export const typed = ${task};`);
  const env = { TMPDIR: "/dev/null/nowhere" };
  const worker = sandbox.startWith({ env }, ["worker", "--app", file]);
  await worker.line("stdout", started);
  expect(await sandbox.within(async (app) => (await app.tasks.enqueue("typed", 1)).result())).toBe(
    2,
  );
});
