import { expect, test } from "vitest";
import { type Program, startProgram } from "../../support/program.ts";

/** A program whose worker runs a task that takes a moment when the signal comes. */
const worker = (after: string, before = "") => `
  import { createApp, defineTask } from "etask";
  ${before}
  const copy = defineTask({ name: "copy", async run(ms) {
    console.log("begun");
    await new Promise((resolve) => setTimeout(resolve, ms));
    console.log("copied");
  } });
  const app = await createApp({ tasks: [copy] });
  const worker = app.createWorker();
  ${after}
`;

/** Interrupts the program in its task; resolves to how it ended. */
async function interrupt(program: Program, signal: NodeJS.Signals = "SIGTERM") {
  await program.line(/begun/);
  program.signal(signal);
  return program.ended;
}

const HANDS_OVER = "await worker.start(); const task = await copy.delay(1_000);";

test("a program that started a worker lets its task end, then the signal ends it", async () => {
  await using waits = await startProgram(worker(`${HANDS_OVER} await task.result();`));
  await using serves = await startProgram(
    worker(`${HANDS_OVER} setInterval(() => {}, 1_000);`, 'import "node:http";'),
  );
  const ends = [interrupt(waits), interrupt(serves, "SIGINT")];
  expect(await Promise.all(ends)).toEqual(["SIGTERM", "SIGINT"]);
  for (const { lines } of [waits, serves]) expect(lines).toContain("copied");
  // Who pressed Ctrl-C reads what it waits for.
  expect(serves.text).toMatch(
    /stopping; send the signal again to exit immediately +worker=\w+ signal=SIGINT/,
  );
  expect(waits.text).not.toContain("stopping");
});

test("a second signal ends it at once", async () => {
  await using program = await startProgram(
    worker("await worker.start(); await (await copy.delay(60_000)).result();"),
  );
  await program.line(/begun/);
  program.signal("SIGINT");
  await program.line(/stopping/);
  // What comes at the same moment is the same signal, passed on by npm.
  await new Promise((resolve) => setTimeout(resolve, 600));
  program.signal("SIGINT");
  expect(await program.ended).toBe("SIGINT");
  expect(program.lines).not.toContain("copied");
});

test("a program that listens itself decides alone", async () => {
  const listens = `process.once("SIGTERM", async () => {
    console.log("closing");
    await new Promise((resolve) => setTimeout(resolve, 200));
    await app.close();
  });`;
  await using program = await startProgram(worker(`${listens} ${HANDS_OVER}`));
  expect(await interrupt(program)).toBe(0);
  expect(program.lines).toEqual(["begun", "closing", "copied"]);
});

test("packages that only want to hear of the exit do not keep it from ending", async () => {
  // As signal-exit does it, in versions 3 and 4.
  const hook = `
    const hooks = process.__signal_exit_emitter__ = { count: 1 };
    const hook = () => {
      if (process.listeners("SIGTERM").length !== hooks.count) return;
      process.off("SIGTERM", hook);
      console.log("exit hook");
      process.kill(process.pid, "SIGTERM");
    };
    process.on("SIGTERM", hook);
  `;
  await using program = await startProgram(worker(HANDS_OVER, hook));
  expect(await interrupt(program)).toBe("SIGTERM");
  expect(program.lines).toEqual(["begun", "copied", "exit hook"]);
});

test("a program whose last line is run() ends after it, however it was told to stop", async () => {
  const stop = 'const stop = new AbortController(); process.on("SIGUSR2", () => stop.abort());';
  const run = (options: string) =>
    worker(`await copy.delay(500); await worker.run(${options}); console.log("over");`, stop);
  await using told = await startProgram(run(""));
  await using aborted = await startProgram(run("{ signal: stop.signal }"));
  expect(await Promise.all([interrupt(told), interrupt(aborted, "SIGUSR2")])).toEqual([0, 0]);
  for (const { lines } of [told, aborted]) expect(lines).toEqual(["begun", "copied", "over"]);
});

test("an agent that nobody waits for lets its calls end", async () => {
  await using program = await startProgram(`
    import { createApp } from "etask";
    import { rpcTask, serveAgent } from "etask/tasks/rpc";
    await serveAgent({ store: process.env.ETASK_STORE, name: "n1", methods: { async format() {
      console.log("begun");
      await new Promise((resolve) => setTimeout(resolve, 500));
      console.log("formatted");
    } } });
    const format = rpcTask({ name: "format", method: "format", agent: () => "n1" });
    const app = await createApp({ tasks: [format] });
    await app.createWorker().start();
    await format.delay({});
  `);
  expect(await interrupt(program)).toBe("SIGTERM");
  expect(program.lines).toContain("formatted");
});
