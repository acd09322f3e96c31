/** The overview of the last minutes on an embedded store, for bench/scale.ts. */
import { monitorEventLoopDelay } from "node:perf_hooks";
import { createApp, defineTask } from "etask";
import { createDashboard } from "etask/dashboard";
import { put } from "../src/store/part.ts";
import { heartbeatKey } from "../src/task/keys/keyspace.ts";
import { encodeRecord } from "../src/task/records/records.ts";

const SPAN_MS = 300_000;
const HEARTBEATS = 30;
const QUEUES = Array.from({ length: 8 }, (_, n) => `shop${n}`);

/**
 * Runs that many tasks in what the heartbeats say were five minutes, and then looks at each half
 * minute of them. Times in milliseconds; `heldMs` is the longest that others had to wait.
 */
export async function lookBack(
  store: string,
  tasks: number,
): Promise<{ readonly medianMs: number; readonly worstMs: number; readonly heldMs: number }> {
  const order = defineTask({ name: "bench.order", run: (input: object) => input });
  await using app = await createApp({ store, tasks: [order], beat: false, logger: false });
  await app.createWorker({ queues: QUEUES, concurrency: 50 }).start();
  const now = Date.now();
  for (let n = 0; n < HEARTBEATS; n += 1) {
    const at = now - SPAN_MS + (n * SPAN_MS) / HEARTBEATS;
    const writes = [put(heartbeatKey("task/"), encodeRecord({ at }))];
    await app.store.commit([{ guards: [], writes }]);
    const count = Math.ceil(tasks / HEARTBEATS / QUEUES.length);
    const inputs = Array.from({ length: count }, (_, index) => ({ order: index }));
    const made = await Promise.all(QUEUES.map((queue) => order.delayMany(inputs, { queue })));
    await Promise.all(made.flat().map((each) => each.settle()));
  }
  const dashboard = createDashboard(app, { authorize: () => "all" });
  const delay = monitorEventLoopDelay({ resolution: 1 });
  delay.enable();
  const times: number[] = [];
  for (let ago = SPAN_MS - 15_000; ago > 0; ago -= SPAN_MS / 10) {
    const from = performance.now();
    const at = new Date(now - ago).toISOString();
    const answer = await dashboard.fetch(new Request(`http://localhost/api/overview?at=${at}`));
    if (!answer.ok) throw new Error(await answer.text());
    times.push(performance.now() - from);
  }
  delay.disable();
  const sorted = times.toSorted((a, b) => a - b);
  return {
    medianMs: sorted[sorted.length >> 1] ?? 0,
    worstMs: sorted.at(-1) ?? 0,
    heldMs: delay.max / 1e6,
  };
}
