import { sampleLines } from "../broker/limits/line-sample.ts";
import type { Store } from "../store/store.ts";
import { CANVAS, kindOf } from "../task/keys/canvas-names.ts";
import { linesRange } from "../task/keys/limit-keys.ts";
import { readyRange } from "../task/keys/ready-keys.ts";
import { readReady } from "./take/read-ready.ts";

/** Most waiting tasks of a queue that are read, besides the first ones of its lines. */
export const WAITING_READS_MAX = 1_000;

/** What workers must know for the tasks that wait in a queue, each with their number as seen. */
export async function waitingKinds(
  store: Store,
  queue: string,
): Promise<ReadonlyMap<string, number>> {
  const lines = linesRange(queue);
  const shards = { start: readyRange(queue).start, end: lines.start };
  const { entries } = await store.range(shards, { limit: WAITING_READS_MAX });
  const { lines: seen } = await sampleLines(store, queue);
  const counts = new Map<string, number>();
  for (const entry of [...entries, ...seen.flatMap(({ heads }) => heads)]) {
    const kind = kindOf(readReady(entry)?.record.name ?? CANVAS);
    if (kind !== undefined) counts.set(kind, (counts.get(kind) ?? 0) + 1);
  }
  return counts;
}
