/** Which module a runner loads, and what is said at the start of a worker when it cannot. */
import { execFile } from "node:child_process";
import { mkdir, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { listen } from "../../../src/base/events/events.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { ORIGIN } from "../../../src/task/define/internal-members.ts";
import { defineTask, type RegisteredTask } from "../../../src/task/define/task.ts";
import { makeDirectory } from "../../stores/embedded/directory.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { diagnose } from "../../support/diagnose.ts";
import { HANG_MS } from "../../support/hang.ts";
import { actors, inline } from "./compiled-tasks.ts";
import { hiddenTask, tasks as listed } from "./fixtures/hidden.ts";
import { greeting, instance } from "./fixtures/made.ts";
import { licensed } from "./fixtures/throws.ts";
import { startWorker } from "./support.ts";

async function refusal(...tasks: readonly RegisteredTask[]): Promise<Error> {
  const outcome = await startWorker(tasks).catch((error: unknown) => error);
  if (outcome instanceof Error) return outcome;
  throw new Error("The worker started.");
}

test("loading: a task is found by itself, in a list, and made by another module", async () => {
  await using _world = await startWorker([...listed, greeting, instance]);
  for (const [task, said] of [
    [listed[0], "found"],
    [greeting, "hello from loading.made"],
    [instance, "hello from loading.instance"],
  ] as const) {
    expect(await (await task?.delay())?.result()).toBe(said);
  }
});

test("loading: a task that its module does not export is named at the start", async () => {
  const error = await refusal(hiddenTask());
  expect(error).toMatchObject({ name: "TaskNotLoadableError", code: "TASK_NOT_LOADABLE" });
  expect(error.message).toMatch(
    /^Task loading\.hidden cannot be .*: module .*\/hidden\.ts does not export it \(it exports the tasks loading\.listed\)\. Export/,
  );
});

test("loading: a module that throws is named with what it threw", async () => {
  const error = await refusal(licensed);
  expect(error).toMatchObject({
    code: "TASK_NOT_LOADABLE",
    cause: { message: "no licence found" },
  });
  expect(error.message).toMatch(/module .*\/throws\.ts threw while loading: no licence found/);
});

test("loading: a module that needs more memory than the runner has", async () => {
  const module = new URL("./fixtures/greedy.mjs", import.meta.url).href;
  const isolate = { kind: "process", memory: "192MiB", module } as const;
  const error = await refusal(defineTask({ name: "greedy", isolate, run: () => 1 }));
  expect(error).toMatchObject({ code: "TASK_NOT_LOADABLE", cause: { code: "MEMORY_LIMIT" } });
  expect(error.message).toMatch(/^Task greedy cannot be .* its limit is 192 MiB\. .*"1GiB" }\.$/);
});

test("loading: a module that is not there, and a task of unknown origin", async () => {
  const module = "/nowhere/tasks.js";
  const lost = defineTask({ name: "lost", isolate: { kind: "process", module }, run: () => 1 });
  Object.defineProperty(lost, ORIGIN, { value: "" });
  expect((await refusal(lost)).message).toContain(`module ${module} was not found`);
  const orphan = defineTask({ name: "orphan", isolate: "thread", run: () => 1 });
  Object.defineProperty(orphan, ORIGIN, { value: "" });
  expect((await refusal(orphan)).message).toContain("the module that defines it is unknown");
});

test("loading: all tasks that cannot be loaded are named at once", async () => {
  const { message } = await refusal(
    hiddenTask(),
    inline,
    ...actors.map(([, task]) => task),
    licensed,
  );
  expect(message.split("\n")).toEqual([
    expect.stringContaining("Task loading.hidden"),
    expect.stringContaining("Task loading.throws"),
  ]);
});

test("loading: the module that the definition names goes first", async () => {
  const module = new URL("./fixtures/hidden.ts", import.meta.url).href;
  const named = defineTask({
    name: "loading.listed",
    isolate: { kind: "thread", module },
    run: () => "here",
  });
  await using _world = await startWorker([named]);
  expect(await (await named.delay()).result()).toBe("found");
});

test("loading: a program in one file is told to keep its worker apart from its tasks", async () => {
  await using made = await makeDirectory();
  const program = compiledProgram(new URL("./fixtures/single.ts", import.meta.url));
  const env = { ...process.env, ETASK_STORE: `embedded:${made.directory}` };
  const run = promisify(execFile)(process.execPath, [program], { env });
  const { stdout, stderr } = await run.catch((error: { stdout: string; stderr: string }) => error);
  const said = stdout.trim().split("\n").at(-1) ?? "";
  expect(said, stderr).toMatch(/^\{/);
  expect(JSON.parse(said)).toMatchObject({
    code: "TASK_NOT_LOADABLE",
    message: expect.stringContaining("move the code that starts workers to another module"),
  });
});

test("loading: a runner has the flags of its worker, and a module may lie in any folder", async () => {
  await using made = await makeDirectory();
  const folder = join(made.directory, "(jobs)", "[id]");
  await mkdir(folder, { recursive: true });
  const etask = JSON.stringify(new URL("../../../dist/index.js", import.meta.url).href);
  await writeFile(
    join(folder, "tasks.mjs"),
    `import { getDefaultResultOrder } from "node:dns";
     import { maxHeaderSize } from "node:http";
     import { defineTask } from ${etask};
     const run = () => [maxHeaderSize, getDefaultResultOrder(), typeof gc];
     export const apart = ["inline", "thread", "process"].map((isolate) =>
       defineTask({ name: isolate, isolate, run }));`,
  );
  await writeFile(
    join(folder, "main.mjs"),
    `import { createApp } from ${etask};
     import { apart } from "./tasks.mjs";
     const app = await createApp({ store: "memory:", tasks: apart });
     await app.createWorker().start();
     const results = apart.map(async (task) => (await task.delay()).result());
     console.log(JSON.stringify(await Promise.all(results)));
     await app.close();`,
  );
  const flags = ["--max-http-header-size=99999", "--dns-result-order=ipv6first", "--expose-gc"];
  const program = [...flags, "--max-old-space-size=999", join(folder, "main.mjs")];
  const { stdout } = await promisify(execFile)(process.execPath, program);
  const seen = [99_999, "ipv6first", "function"];
  expect(JSON.parse(stdout)).toEqual([seen, seen, seen]);
});

test("loading: the app of an added task gets its worker's store, and no other app does", async () => {
  await using made = await makeDirectory();
  await mkdir(made.directory);
  const etask = JSON.stringify(new URL("../../../dist/index.js", import.meta.url).href);
  await writeFile(
    join(made.directory, "app.mjs"),
    `import { createApp, defineEvent, defineTask } from ${etask};
     export const app = await createApp({ store: "memory:" });
     const plain = defineTask({ name: "plain", run: () => {} });
     const foreign = defineTask({ name: "foreign", run: () => {} });
     export const other = await createApp({ store: "memory:", tasks: [foreign] });
     const tried = (task) => task.delay().then(() => "enqueued", ({ code }) => code);
     const stop = defineEvent("stop", (task, to) => to.cancel(task, "a"));
     const sent = (task) => stop.send(task).then(() => "sent", ({ code }) => code);
     const run = () => Promise.all([plain, foreign].flatMap((task) => [tried(task), sent(task)]));
     export const apart = defineTask({ name: "apart", isolate: "thread", run });
     await app.addTasks([plain, apart]);`,
  );
  await writeFile(
    join(made.directory, "main.mjs"),
    `import { app, apart, other } from "./app.mjs";
     await app.createWorker().start();
     console.log(JSON.stringify(await (await apart.delay()).result()));
     await Promise.all([app.close(), other.close()]);`,
  );
  const program = [join(made.directory, "main.mjs")];
  const { stdout } = await promisify(execFile)(process.execPath, program);
  // A runner cannot reach its worker's memory, so it refuses what would be lost.
  expect(JSON.parse(stdout)).toEqual(["NOT_IN_RUNNER", "NOT_IN_RUNNER", "enqueued", "sent"]);
});

test("loading: isolate is a thing of the definition alone", async () => {
  await using world = await startWorker([inline]);
  const options = { isolate: "thread" } as object;
  await expect(inline.delay({ act: "where" }, options)).rejects.toMatchObject({
    code: "INVALID_OPTIONS",
    message: expect.stringContaining('no option "isolate"'),
  });
  expect(() => world.app.createWorker({ isolation: { memory: "1KiB" } })).toThrow(
    "isolation.memory must be from 192 MiB to 64 GiB",
  );
});

test.each(["thread", "process"] as const)(
  "loading: while a new %s cannot load a task, that waits and is reported",
  async (kind) => {
    await using made = await makeDirectory();
    await mkdir(made.directory);
    const [module, trouble] = [join(made.directory, "tasks.mjs"), join(made.directory, "trouble")];
    const etask = JSON.stringify(new URL("../../../dist/index.js", import.meta.url).href);
    await writeFile(
      module,
      `import { existsSync } from "node:fs";
      import { defineTask } from ${etask};
      if (existsSync(${JSON.stringify(trouble)})) throw new Error("The settings cannot be read.");
      export const job = defineTask({ name: "job", run: (_, ctx) => ctx.attempt });`,
    );
    const isolate = { kind, module: pathToFileURL(module).href };
    const job = defineTask({ name: "job", isolate, atMostOnce: true, run: () => 0 });
    const mail = defineTask({ name: "mail", run: () => "sent" });
    const options = { concurrency: 1, isolation: { attemptsMax: 1 } };
    await using world = await startWorker([job, mail], options);
    await writeFile(trouble, "");
    // This uses up the runner of the worker's start.
    await (await job.delay()).result();

    const runners: unknown[] = [];
    onTestFinished(listen("etask:runner:started", (event) => void runners.push(event)));
    const handles = await job.delayMany([undefined, undefined]);
    const backlog = await job.delayMany(Array(100).fill(undefined));
    expect(await (await mail.delay()).result()).toBe("sent");
    expect(runners.length).toBeLessThan(50);
    await Promise.all(backlog.map((handle) => handle.cancel()));
    const why = async () => (await world.app.tasks.why(handles[1]?.id as string)).reasons[0]?.text;
    await expect.poll(why, { timeout: HANG_MS }).toMatch(/could not start it.*cannot be read/);
    const later = { ...systemClock, now: () => Date.now() + 31_000 };
    const findings = async () => (await diagnose(world.app.store, later)).map((it) => it.message);
    await expect
      .poll(findings, { timeout: HANG_MS })
      .toContainEqual(expect.stringMatching(/could not start it/));

    await rm(trouble);
    expect(await Promise.all(handles.map((handle) => handle.result()))).toEqual([1, 1]);
  },
);
