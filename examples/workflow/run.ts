/**
 * An order whose workers are killed half-way, and which continues where it was:
 *
 *   npm run build && node examples/workflow/run.ts
 */
import { fork } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { createApp, type TaskView } from "etask";
import { approved, order, tasks } from "./tasks.ts";

const folder = await mkdtemp(join(tmpdir(), "etask-workflow-"));
process.env.ETASK_STORE ||= `embedded:${folder}`;

/** Starts a worker process; returns a function that kills it, like a power failure. */
async function startWorker(): Promise<() => Promise<unknown>> {
  const worker = fork(fileURLToPath(new URL("worker.ts", import.meta.url)));
  await once(worker, "message");
  console.log(`worker process ${worker.pid} has started`);
  return () => {
    const gone = once(worker, "exit");
    worker.kill("SIGKILL");
    console.log(`worker process ${worker.pid} is killed`);
    return gone;
  };
}

{
  await using app = await createApp({ tasks });
  const until = async (id: string, holds: (task: TaskView) => boolean) => {
    for (;;) {
      const task = await app.tasks.get(id);
      if (task && holds(task)) return;
      await sleep(50);
    }
  };

  const killFirst = await startWorker();
  const handle = await order.delay({ id: "order-1", total: 90 });
  await until(handle.id, (task) => !!task.asleep && !!task.waitsFor?.includes(approved.name));
  console.log("order-1 sleeps until it is approved");
  await killFirst();

  await handle.signal(approved, { by: "anna" }, { id: "click-1" });
  await handle.signal(approved, { by: "anna" }, { id: "click-1" }); // a double click counts once
  console.log("it is approved while there is no worker");
  const killSecond = await startWorker();
  await until(`${handle.id}/ship`, ({ progress }) => progress !== undefined);
  await killSecond();

  const killThird = await startWorker();
  console.log(await handle.result({ timeout: "1m" }));
  const tree = await app.tasks.tree(handle.id);
  for (const { name, state, lost, tasks: parts } of tree?.steps ?? []) {
    const attempts = parts[0]?.task.attempt ?? 1;
    const how = lost ? "lost its race" : state;
    console.log(`  ${name.padEnd(10)} ${how}${attempts > 1 ? `, in attempt ${attempts}` : ""}`);
  }
  await killThird();
}
await rm(folder, { recursive: true, force: true });
