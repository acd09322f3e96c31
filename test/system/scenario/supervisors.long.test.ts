/** A worker under the signals of terminals, nodemon and pm2. */
import { expect, test } from "vitest";
import { startProgram } from "../../support/program.ts";

const PREAMBLE = `
  import { execFile } from "node:child_process";
  import cluster from "node:cluster";
  import { once } from "node:events";
  import { createServer } from "node:http";
  import { promisify } from "node:util";
  import { createApp, defineTask } from "etask";
  async function open(run) {
    const job = defineTask({ name: "job", run });
    const app = await createApp({ store: "memory:", tasks: [job], logger: false });
    const handle = await job.delay();
    const report = async () => console.log((await handle.state()).state);
    return { app, worker: app.createWorker(), report };
  }
`;

const start = (text: string) => startProgram(PREAMBLE + text, {});

test.each([
  ["a library's listener throws first", 'await once(process, "SIGTERM");', "SIGTERM"],
  ["a library's listener gets Ctrl-C", 'await once(process, "SIGINT");', "SIGINT"],
] as const)("a signal requeues the task if %s", async (_how, wait, signal) => {
  await using program = await start(`
    const { worker, report } = await open(async () => {
      queueMicrotask(() => console.log("up"));
      ${wait}
      throw new Error("The browser was closed.");
    });
    await worker.run();
    await report();
  `);
  await program.line(/^up/);
  program.signal(signal);
  expect(await program.ended).toBe(0);
  expect(program.lines).toEqual(["up", "pending"]);
});

test("a task is requeued if its program's end is noticed before the signal", async () => {
  await using program = await start(`
    const { worker, report } = await open(() => {
      const running = promisify(execFile)("sleep", ["60"]);
      running.child.kill("SIGINT");
      return running.finally(() => setTimeout(() => process.kill(process.pid, "SIGINT"), 20));
    });
    await worker.run();
    await report();
  `);
  expect(await program.ended).toBe(0);
  expect(program.lines).toEqual(["pending"]);
});

test("a command task is requeued if the signal also reaches its program", async () => {
  await using program = await start(`
    const { commandTask } = await import("etask/tasks/command");
    const args = ["-c", "kill -TERM " + process.pid + " $$"];
    const job = commandTask({ name: "job", command: () => ({ program: "sh", args }) });
    const app = await createApp({ store: "memory:", tasks: [job], logger: false });
    const handle = await job.delay();
    await app.createWorker().run();
    console.log((await handle.state()).state);
  `);
  expect(await program.ended).toBe(0);
  expect(program.lines).toEqual(["pending"]);
});

test("a task is requeued if the program's own listener stops the worker", async () => {
  await using program = await start(`
    const { app, worker, report } = await open(async () => {
      process.kill(process.pid, "SIGTERM");
      await once(process, "SIGTERM");
      throw new Error("The browser was closed.");
    });
    process.once("SIGTERM", () => worker.stop().then(report).then(() => app.close()));
    await worker.start();
  `);
  expect(await program.ended).toBe(0);
  expect(program.lines).toEqual(["pending"]);
});

test("SIGUSR2 stops the worker, and then ends a process that has a server", async () => {
  await using program = await start(`
    createServer().listen(0, "127.0.0.1");
    const { worker, report } = await open(async () => {
      process.kill(process.pid, "SIGUSR2");
      while (!worker.stopping) await new Promise(setImmediate);
    });
    await worker.run();
    await report();
  `);
  expect(await program.ended).toBe("SIGUSR2");
  expect(program.lines).toEqual(["succeeded"]);
});

test("SIGUSR2 belongs to a program that listens to it", async () => {
  await using program = await start(`
    const { worker, report } = await open(async () => {
      process.kill(process.pid, "SIGUSR2");
      await once(process, "SIGUSR2");
      console.log("stopping:", String(worker.stopping));
      void worker.stop();
      throw new Error("An ordinary failure.");
    });
    await worker.run();
    await report();
  `);
  expect(await program.ended).toBe(0);
  expect(program.lines).toEqual(["stopping: false", "failed"]);
});

test("a cluster's process ends after run()", async () => {
  await using program = await start(`
    if (cluster.isPrimary) {
      const [code] = await once(cluster.fork(), "exit");
      console.log("exit code " + code);
    } else {
      const { worker, report } = await open(() => void process.kill(process.pid, "SIGINT"));
      await worker.run();
      await report();
    }
  `);
  expect(await program.ended).toBe(0);
  expect(program.lines).toEqual(["succeeded", "exit code 0"]);
});
