/**
 * `STORE COUNT prepare|hold`: starts workflows and schedules for `bulk-program.ts`, or takes its
 * tasks and exits without stopping the worker. It only sees the stand-ins of large values.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { createApp } from "../../../src/index.ts";
import { fails, flow, hangs, OPTIONS, reports } from "./bulk-tasks.ts";

const [store = "", given, role] = process.argv.slice(2);
const count = Number(given);
const app = await createApp({ store, tasks: [fails, flow, hangs, reports], ...OPTIONS });
// Real time: the lease must expire while the other program reads its views.
const options = { concurrency: count, leaseTtl: "2s" } as const;

if (role === "hold") {
  await app.createWorker({ ...options, queues: ["held"] }).start();
  while ((await app.queues.get("held")).running < count) await sleep(50);
} else {
  // Tasks that end before their queue has a limit may share the entry that counts them.
  await app.queues.set("reports", { keep: { count } });
  const worker = app.createWorker({ queues: ["flows", "reports"], concurrency: 2 });
  await worker.start();
  await flow.delay(count, { id: "flow" });
  for (let index = 0; index < count; index += 1) {
    await app.schedules.create(`report-${index}`, { task: reports, every: "1s" });
    await app.schedules.trigger(`report-${index}`);
  }
  while ((await app.queues.get("unserved")).waiting < count) await sleep(50);
  while ((await app.queues.get("reports")).waiting > 0) await sleep(50);
  await app.queues.drain("reports");
  await worker.stop();
}
process.exit(0);
