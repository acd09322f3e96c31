import { createApp, defineStream, defineTask } from "etask";
import { type Chunk, now, type Span, type Streamer, writeChunks } from "./load.ts";

const BUDGET = 50_000;
const PERIOD_MS = 5_000;
const COSTS = [50, 400, 100, 250, 75, 500, 150];

const chunks = defineStream<Chunk>("chunks");

const write = defineTask({
  name: "write",
  run: (span: Span, ctx) =>
    ctx.step("write", () => writeChunks(span, (chunk) => ctx.stream(chunks).write(chunk))),
});

const spend = defineTask({
  name: "spend",
  run: (cost: number) => ({ cost, at: now() }),
  limit: { starts: `${BUDGET}/${PERIOD_MS}ms`, cost: (cost) => cost },
});

/** Opens an app with the default settings, for as long as the process lives. */
export async function openEtask(store: string, works: boolean): Promise<Streamer> {
  const app = await createApp({ store, tasks: [write, spend] });
  if (works) await app.createWorker({ concurrency: 1_000 }).start();
  return {
    async *read(span) {
      const task = await write.delay(span);
      for await (const event of task.stream(chunks)) if (event.type === "chunk") yield event.value;
      await task.result();
    },
  };
}

/** The share of a budget that is used over so many periods, while tasks are always waiting. */
export async function budgetUsed(periods: number): Promise<number> {
  const rounds = Math.ceil(((periods + 1.5) * BUDGET) / COSTS.reduce((sum, cost) => sum + cost));
  const tasks = await spend.delayMany(Array.from({ length: rounds }, () => COSTS).flat());
  const starts = await Promise.all(tasks.map((task) => task.result()));
  const times = starts.map(({ at }) => at).sort((a, b) => a - b);
  // Starts come in bursts, so this measures from the beginning of one to that of another.
  const burst = (index: number) =>
    times.find((at) => at >= (times[0] ?? 0) + (index - 0.5) * PERIOD_MS) ?? Number.NaN;
  const [from, to] = [burst(1), burst(periods + 1)];
  const spent = starts.reduce((sum, { at, cost }) => sum + (at >= from && at < to ? cost : 0), 0);
  return spent / ((BUDGET * (to - from)) / PERIOD_MS);
}
