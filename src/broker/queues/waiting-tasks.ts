import type { Clock } from "../../base/time/clock.ts";
import { requireKnownKeys } from "../../base/values/options.ts";
import type { Store } from "../../store/store.ts";
import { requireQueue } from "../../task/keys/names.ts";
import { parseReadyKey } from "../../task/keys/ready-keys.ts";
import { wrongCursor } from "../../task/query/listing.ts";
import { pagingOf, queryTasks, selectionOf } from "../../task/query/query.ts";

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
  clock: Clock,
  options: { queue?: string | undefined; limit?: number | undefined; cursor?: string | undefined },
): Promise<WaitingPage> {
  requireKnownKeys("list", options, ["queue", "limit", "cursor"]);
  const { queue, cursor } = options;
  if (queue !== undefined) requireQueue(queue);
  if (cursor !== undefined && !parseReadyKey(`${cursor}`)) throw wrongCursor(cursor);
  const waiting = selectionOf({ ...options, state: "pending" }, clock.now());
  const page = await queryTasks({ store, clock, order: "ready", ...waiting, ...pagingOf(options) });
  const tasks = page.items.map(({ id, name, queue, priority, attempt }) => {
    return { id, name, queue, priority, attempt };
  });
  return { tasks, cursor: page.cursor };
}
