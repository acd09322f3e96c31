/**
 * A worker for the storm of maintenance: `worker.ts QUEUE LEASE_TTL STORE [DATABASE]`. None of its
 * tasks has a retry policy. It reports to its parent, and any message ends its long handlers.
 */
import { subscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { inspect } from "node:util";
import { createApp, type Duration, defineTask, type TaskContext } from "etask";
import pg from "pg";
import { systemClock } from "../../src/base/time/clock.ts";

/** A message to the parent. */
export type Report =
  | { readonly is: "ready" }
  /** Work has begun that must run only once. */
  | { readonly is: "begun"; readonly work: string }
  /** The function of a transaction was called, which is repeated if its connection is lost. */
  | { readonly is: "booking"; readonly work: string }
  | { readonly is: "aborted"; readonly work: string; readonly reason: string }
  /** A warning or an error of the log. */
  | { readonly is: "logged"; readonly text: string; readonly facts: string };

/** A task spends most of its time in this work, so that an operation interrupts that. */
const WORK_MS = 1_200;

const [queue = "", leaseTtl, store = "", database] = process.argv.slice(2);
const db = database ? new pg.Pool({ connectionString: database }) : undefined;
db?.on("error", () => {});
const stormEnded = once(process, "message");
const report = (message: Report) => void process.send?.(message);

/** Reports that `work` begins, and if it is aborted before `done`. */
async function watch(work: string, signal: AbortSignal, done: Promise<unknown>): Promise<void> {
  const aborted = () => report({ is: "aborted", work, reason: String(signal.reason) });
  report({ is: "begun", work });
  signal.addEventListener("abort", aborted);
  await done;
  signal.removeEventListener("abort", aborted);
}

/** Half of a transfer: a transaction on PostgreSQL, and a step on etcd. */
function move(ctx: TaskContext, half: "debit" | "credit"): Promise<unknown> {
  const work = `${ctx.id} ${half}`;
  if (!db) return ctx.step(half, ({ signal }) => watch(work, signal, systemClock.sleep(WORK_MS)));
  return ctx.transaction(half, db, async (tx) => {
    report({ is: "booking", work });
    await tx.query("insert into moves values ($1, $2)", [ctx.id, half]);
    await systemClock.sleep(WORK_MS);
  });
}

const plain = defineTask({
  name: "plain",
  run: (_: null, ctx) => watch(ctx.id, ctx.signal, systemClock.sleep(WORK_MS)),
});

const long = defineTask({
  name: "long",
  run: (_: null, ctx) => watch(ctx.id, ctx.signal, stormEnded),
});

const parent = defineTask({
  name: "parent",
  async run(_: null, ctx) {
    await Promise.all(["first", "second"].map((as) => ctx.run(plain, null, { as })));
  },
});

const transfer = defineTask({
  name: "transfer",
  async run(_: null, ctx) {
    await move(ctx, "debit");
    await move(ctx, "credit");
  },
});

const ignore = () => {};
const log = (text: string, facts?: object) =>
  report({ is: "logged", text, facts: inspect(facts, { depth: 0, breakLength: Infinity }) });
const logger = { debug: ignore, info: ignore, warn: log, error: log };
// A warning for correct code is a fault, so it ends the worker.
subscribe("etask:code:mistake", (mistake) => {
  console.error(mistake);
  process.exit(1);
});
const app = await createApp({ store, tasks: [plain, long, parent, transfer], logger });
process.on("disconnect", () => process.exit());
const queues = [queue, "default"];
await app.createWorker({ queues, concurrency: 20, leaseTtl: leaseTtl as Duration }).start();
report({ is: "ready" });
