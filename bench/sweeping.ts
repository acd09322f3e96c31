/** How fast ended workflows are removed, and what other tasks wait for it: for bench/scale.ts. */
import { createApp, defineTask, type Store } from "etask";
import { systemClock } from "../src/base/time/clock.ts";
import { systemRandom } from "../src/base/values/random.ts";
import { runSweeper, runWorkflowSweeper } from "../src/beat/sweeper.ts";
import { createMemoryStorage } from "../src/store/memory/index.ts";
import { type Part, put } from "../src/store/part.ts";
import { prefixRange } from "../src/store/range.ts";
import type { Entry } from "../src/store/store.ts";
import { expireKey } from "../src/task/keys/keyspace.ts";
import { encodeRecord } from "../src/task/records/records.ts";
import { WITH_STEPS } from "../src/task/records/task-format.ts";
import { empty, input } from "./tasks.ts";

const OTHERS = 1_000;
const PARTS = 40;
const LOOK_MS = 20;
const RETENTION_OVER_MS = 120_000;

/** A function and a task as its steps. */
const workflow = defineTask({
  name: "bench.workflow",
  run: async (payload: typeof input, ctx) => {
    await ctx.step("note", () => payload);
    await ctx.run(empty, payload);
  },
});

/**
 * Puts ended workflows into a store, and 1,000 other tasks, and removes them all. `othersMs` is how
 * long it took until the others were gone.
 */
export async function sweepWorkflows(
  store: Store,
  workflows: number,
): Promise<{ readonly perSecond: number; readonly othersMs: number }> {
  const past = Date.now() - RETENTION_OVER_MS;
  await fill(store, workflow, workflows, (id) => WITH_STEPS.expireKey(past, id));
  await fill(store, empty, OTHERS, (id) => expireKey(past, id));
  const ending = new AbortController();
  const household = { clock: systemClock, random: systemRandom, store };
  const from = performance.now();
  const sweepers = [runSweeper, runWorkflowSweeper].map((run) => run(household, ending.signal));
  const gone = async (start: string) => {
    while ((await store.range(prefixRange(start), { limit: 1 })).entries.length > 0) {
      await new Promise((resolve) => setTimeout(resolve, LOOK_MS));
    }
    return performance.now() - from;
  };
  const [ms, othersMs] = await Promise.all([
    gone(WITH_STEPS.expireKey(past, workflow.name)),
    gone(expireKey(past, empty.name)),
  ]);
  ending.abort();
  await Promise.all(sweepers);
  return { perSecond: (workflows * 1_000) / ms, othersMs };
}

/** Runs one task in memory, and puts copies of what it leaves into a store. */
async function fill(
  store: Store,
  { name }: { readonly name: string },
  count: number,
  expire: (id: string) => string,
): Promise<void> {
  const model = idOf(name, 0);
  const left = (await leftBy(name, model)).filter(({ key }) => key.includes(model));
  const texts = left.map(({ key, value }) => ({ key, value: Buffer.from(value).toString() }));
  const record = encodeRecord({ queue: "default", bytes: 1_000 });
  const parts = Array.from({ length: count }, (_, n): Part => {
    const id = idOf(name, n);
    const copies = texts.map(({ key, value }) =>
      put(key.replaceAll(model, id), Buffer.from(value.replaceAll(model, id))),
    );
    return { guards: [], writes: [...copies, put(expire(id), record)] };
  });
  for (let from = 0; from < count; from += PARTS) {
    await store.commit(parts.slice(from, from + PARTS));
  }
}

async function leftBy(name: string, id: string): Promise<readonly Entry[]> {
  const storage = createMemoryStorage({ clock: systemClock });
  await using app = await createApp({
    store: storage.open(),
    tasks: [workflow, empty],
    beat: false,
  });
  await app.createWorker().start();
  await (await app.tasks.enqueue(name, input, { id })).result();
  const { entries } = storage.range(prefixRange(""), {});
  return entries.filter(({ key }) => !key.startsWith("expire/"));
}

function idOf(name: string, n: number): string {
  return `${name}-${String(n).padStart(7, "0")}`;
}
