/** Workers for one task type. SIGALRM makes the process or a handler exit, or is a rejection. */
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { createApp, defineTask, type TaskContext } from "../../../src/index.ts";
import { commandTask } from "../../../src/kinds/command/index.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";

const limit = { running: 1 };

async function run(seconds: number, ctx: TaskContext): Promise<void> {
  ctx.progress(ctx.attempt);
  if (how === "handler") await once(process, "SIGALRM").then(exit);
  await sleep(seconds * 1_000, undefined, { signal: ctx.signal });
}

export const inline = defineTask({ name: "inline", limit, run });
export const thread = defineTask({ name: "thread", limit, isolate: "thread", run });
export const child = defineTask({ name: "child", limit, isolate: "process", run });
export const command = commandTask({
  name: "command",
  limit,
  command: (seconds: number) => ({
    program: "sh",
    args: ["-c", `trap '' TERM; echo 50%; sleep ${seconds}`],
  }),
  progress: /(\d+)%/,
  killGrace: "1m",
});

const [store = "", type, how] = process.argv.slice(2);

function exit(): void {
  // The exit hook gives up after a real time, which a busy machine could exceed.
  const { wait } = Atomics;
  Object.assign(Atomics, {
    wait: (array: Int32Array, index: number, value: number) => wait(array, index, value),
  });
  if (how !== "rejection") process.exit(0);
  void Promise.reject(new Error("nobody awaits this"));
}

// Isolated runners load this module too, but without these arguments.
if (how) {
  if (how !== "handler") process.on("SIGALRM", exit);
  const tasks = [inline, thread, child, command].filter(({ name }) => name === type);
  const app = await createApp({ store, tasks, beat: false });
  await app.createWorker({ leaseTtl: LONG_LEASE_MS }).start();
  if (type === "inline") await app.createWorker({ leaseTtl: LONG_LEASE_MS }).start();
  console.log("ready");
}
