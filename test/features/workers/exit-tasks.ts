/** The tasks of `exit-program.ts`. Each runs for as many seconds as its input says. */
import { setTimeout as sleep } from "node:timers/promises";
import { defineTask, type TaskContext } from "../../../src/index.ts";
import { commandTask } from "../../../src/kinds/command/index.ts";

const limit = { running: 1 };

async function run(seconds: number, ctx: TaskContext): Promise<void> {
  ctx.progress(50);
  await sleep(seconds * 1_000);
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
