/** Tells a task's wait for a third party, such as a webhook's endpoint, from its other waits. */
import type { Store } from "../../store/store.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { partyLimitOf } from "../../task/records/third-party.ts";
import { readLimit } from "../limits/limit-settings.ts";
import type { WhyReason } from "./reason.ts";

/** Whether a reason says only that the key of the task's third party is busy or paused. */
export function waitsForParty({ spec }: StoredTask, { limit, stalled }: WhyReason): boolean {
  return !stalled && limit?.key !== undefined && limit.name === partyLimitOf(spec)?.name;
}

/**
 * Since when a task could have started: `readyAt`, or the end of its party's last pause. A backlog
 * of hours behind a hanging endpoint has not waited that long for a worker.
 */
export async function startableSince(
  store: Store,
  now: number,
  { spec }: StoredTask,
  readyAt: number,
): Promise<number> {
  const limit = partyLimitOf(spec);
  if (limit?.key === undefined) return readyAt;
  const { settings } = await readLimit(store, limit.name);
  const until = settings?.paused?.[limit.key]?.until ?? readyAt;
  return until <= now ? Math.max(readyAt, until) : readyAt;
}
