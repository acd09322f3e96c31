/** Errors that no handler waits for: whom they end, and who is blamed. */
import { expect, test } from "vitest";
import { createApp } from "../../../src/index.ts";
import { decodeState } from "../../../src/task/records/decode.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { openFolder, Program } from "../../support/program.ts";
import { dropSessions } from "../../support/sessions.ts";
import { note } from "./tasks.ts";

const PROGRAM = new URL("./strays-process.ts", import.meta.url);

/** An app that runs nothing, and how to start workers on its store. */
async function open() {
  const folder = await openFolder();
  const store = `embedded:${folder.path}/store`;
  const app = await createApp({ store, logger: false, beat: false });
  return {
    app,
    start: async (how = "", flags: readonly string[] = []) => {
      const program = new Program([...flags, compiledProgram(PROGRAM), store, how]);
      await program.line(/^ready/);
      return program;
    },
    [Symbol.asyncDispose]: async () => {
      await app.close();
      await folder[Symbol.asyncDispose]();
    },
  };
}

test("strays: a branch that fails before it is waited for ends no process, and is heard of", async () => {
  await using world = await open();
  await using worker = await world.start();
  const awaited = await world.app.tasks.enqueue("branches", "awaited");
  const forgotten = await world.app.tasks.enqueue("branches", "forgotten");
  expect(await awaited.result()).toBe("caught the second branch");
  expect(await forgotten.settle()).toMatchObject({
    state: "failed",
    error: { message: "the second branch", cause: { name: "StepFailedError" } },
  });
  expect(await (await world.app.tasks.enqueue("rows", undefined)).result()).toEqual([1, 3]);
  worker.signal("SIGTERM");
  await worker.ended;
  expect(worker.text).not.toMatch(/unhandled error|Warning/);
});

test.each([
  ["a promise", ""],
  ["a timer", "timer"],
])(
  "strays: what %s throws ends the process as without us, and only its task fails",
  async (_what, how) => {
    await using world = await open();
    const beside = await world.app.tasks.enqueue("beside", undefined);
    const stray = await world.app.tasks.enqueue("stray", undefined);
    for (let deaths = 0; deaths < 3; deaths += 1) {
      await using worker = await world.start(how);
      expect(await worker.ended).toBe(1);
      await dropSessions(world.app);
      expect(
        await worker.line(new RegExp(`came from task.* ${stray.id} \\(stray\\)`)),
      ).toBeTruthy();
      // The place is that of the program.
      const shown = worker.lines.findIndex((line) => line.startsWith("Error: left alone"));
      expect(worker.lines.slice(shown - 4, shown).join("\n")).toContain("strays-process");
    }
    await using _last = await world.start(how);
    expect(await stray.settle()).toMatchObject({ state: "failed", error: { code: "WORKER_LOST" } });
    expect(await beside.settle()).toMatchObject({ state: "succeeded" });
    const entry = await world.app.store.get(`task/${beside.id}#state`);
    const { lost = 0 } = entry ? decodeState(entry.value) : {};
    expect(lost).toBe(0);
  },
);

test.each([
  ["a program that listens itself", "own", []],
  ["--unhandled-rejections=warn", "", ["--unhandled-rejections=warn"]],
])("strays: %s decides", async (_what, how, flags) => {
  await using world = await open();
  await using worker = await world.start(how, flags);
  const stray = await world.app.tasks.enqueue("stray", undefined);
  await worker.line(how === "own" ? /heard by the program/ : /Warning: Error: left alone/);
  const beside = await world.app.tasks.enqueue("beside", undefined);
  expect(await beside.settle()).toMatchObject({ state: "succeeded" });
  const told = worker.lines.filter((line) => line.includes(`${stray.id} (stray)`));
  expect(told).toHaveLength(1);
  expect(worker.text.match(/heard by the program|Warning: Error: left alone/g)).toHaveLength(1);
});

test("strays: nobody listens any more when all workers have stopped", async () => {
  const events = ["unhandledRejection", "uncaughtExceptionMonitor", "exit"] as const;
  const count = () => events.map((event) => process.listenerCount(event));
  const before = count();
  const app = await createApp({ store: "memory:", tasks: [note], logger: false });
  const [one, two] = [app.createWorker(), app.createWorker()];
  await Promise.all([one.start(), two.start()]);
  await one.stop();
  expect(count()).toEqual(before.map((each) => each + 1));
  await two.stop();
  expect(count()).toEqual(before);
  await app.close();
});

test("strays: a handler's listener on a shared connection is named, and its crashes count", async () => {
  await using world = await open();
  const { id } = await world.app.tasks.enqueue("listener", undefined);
  for (let deaths = 0; deaths < 2; deaths += 1) {
    await using worker = await world.start("connection");
    expect(await worker.ended).toBe(1);
    expect(worker.text).toContain(`unknown source: the main program, or task ${id} (listener)`);
    await dropSessions(world.app);
  }
  const entry = await world.app.store.get(`task/${id}#state`);
  expect(entry && decodeState(entry.value)).toMatchObject({ attempt: 2, lost: 1 });
});
