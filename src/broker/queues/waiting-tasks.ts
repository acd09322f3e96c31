import { InvalidOptionsError } from "../../base/errors.ts";
import { requireInteger, requireKnownKeys, shown } from "../../base/options.ts";
import { PageReader } from "../../store/page-reader.ts";
import { afterKey, inRange, type KeyRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { requireQueue } from "../../task/keys/names.ts";
import { parseReadyKey, readyRange } from "../../task/keys/ready-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeReady } from "../../task/records/decode.ts";

/** A waiting task, as `Broker.list` returns it. */
export interface WaitingTask {
  readonly id: string;
  readonly name: string;
  readonly queue: string;
  readonly priority: number;
  /** Attempts begun before. */
  readonly attempt: number;
}

/** One page of waiting tasks. `cursor` continues the listing; absent on the last page. */
export interface WaitingPage {
  readonly tasks: readonly WaitingTask[];
  readonly cursor: string | undefined;
}

/** Lists waiting tasks of one queue or all in key order: by shard, then as they are taken. */
export async function listWaitingTasks(
  store: Store,
  options: { queue?: string; limit?: number; cursor?: string },
): Promise<WaitingPage> {
  requireKnownKeys("list", options, ["queue", "limit", "cursor"]);
  const limit = requireInteger("limit", options.limit ?? 100, 1, 1_000);
  const range = readyRange(options.queue === undefined ? undefined : requireQueue(options.queue));
  const start =
    options.cursor === undefined ? range.start : afterKey(cursorIn(range, options.cursor));
  const reader = new PageReader(store);
  const page = await reader.range({ start, end: range.end }, { limit });
  const tasks = page.entries.flatMap((entry) => {
    const position = parseReadyKey(entry.key);
    const record = readOr(entry, decodeReady);
    if (!position || !record) return [];
    const { queue, priority } = position;
    return [{ id: record.id, name: record.name, queue, priority, attempt: record.attempt ?? 0 }];
  });
  return { tasks, cursor: page.more ? page.entries.at(-1)?.key : undefined };
}

function cursorIn(range: KeyRange, cursor: unknown): string {
  if (typeof cursor === "string" && parseReadyKey(cursor) && inRange(range, cursor)) return cursor;
  throw new InvalidOptionsError(
    `cursor must come from a previous listing of the same queue; got ${shown(cursor)}.`,
  );
}
