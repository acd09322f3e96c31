/**
 * Records progress for a task that the caller has taken by hand, as with `app.broker.dequeue`.
 *
 * It reads the task, computes the new progress, and commits it on the condition that neither the
 * task's state nor its progress has changed; after a conflict it starts again. The attempt's
 * *fence* is the revision at which it took the task. The attempt holds the task as long as the
 * task's state still has that revision.
 */

import { InvalidOptionsError } from "../base/errors.ts";
import type { Clock } from "../base/time/clock.ts";
import { requireKnownKeys } from "../base/values/options.ts";
import { AGAIN, untilHeld } from "../coordination/until-held.ts";
import { keyUnchanged } from "../store/part.ts";
import type { Store } from "../store/store.ts";
import type { Attempt } from "../task/attempts/attempt.ts";
import { clampPercent, detailOf, percentIn, progressPart } from "../task/attempts/progress.ts";
import { AttemptStaleError, TaskNotFoundError, TaskRunningError } from "../task/failure.ts";
import { taskKey } from "../task/keys/keyspace.ts";
import { requireId } from "../task/keys/names.ts";
import { readTask } from "../task/read/task-reader.ts";
import type { ProgressRecord } from "../task/records/records.ts";

/** A progress report of a running attempt. */
export interface ProgressUpdate {
  /** Sets the percentage. */
  readonly percent?: number | undefined;
  /** Adds to the percentage. */
  readonly advance?: number | undefined;
  readonly detail?: unknown;
}

/**
 * Records progress of an attempt that runs outside of a `Worker`. `percent` sets the percentage,
 * `advance` adds to what this attempt has reported before; the result is clamped to 0 to 100 and
 * rounded to 4 decimals. Writes only if something changes. Concurrent calls add up.
 *
 * @throws TaskNotFoundError (`TASK_NOT_FOUND`) for an unknown id.
 * @throws AttemptStaleError (`ATTEMPT_STALE`) when `attempt.fence` no longer holds the task.
 * @throws TaskRunningError (`TASK_RUNNING`) when others reported faster for each of 200 tries.
 */
export async function updateProgress(
  store: Store,
  clock: Clock,
  attempt: Pick<Attempt, "id" | "fence">,
  given: ProgressUpdate,
): Promise<void> {
  requireKnownKeys("update", given, ["percent", "advance", "detail"]);
  const percent = given.percent === undefined ? undefined : percentIn(given.percent);
  const advance = given.advance === undefined ? undefined : percentIn(given.advance);
  const update = { percent, advance, detail: detailOf(given.detail) };
  if (typeof attempt === "string") {
    throw new InvalidOptionsError(
      "Only the holder of a task can update its progress. " +
        "Pass the task that app.broker.dequeue(id) has returned, not its id.",
    );
  }
  const id = requireId(attempt?.id);
  const report = async () => {
    const task = await readTask(store, id);
    if (!task) throw new TaskNotFoundError(id);
    const { state, stateRevision, progressRevision } = task;
    if (stateRevision !== attempt.fence || state?.state !== "running") {
      throw new AttemptStaleError(`The attempt no longer holds task ${id}; nothing was written.`);
    }
    // Progress reported before this attempt was taken belongs to an earlier attempt.
    const previous = progressRevision > attempt.fence ? task.progress : undefined;
    const next = progressAfter(previous, update, state.attempt);
    if (!next) return undefined;
    // The added guard detects a concurrent report.
    const part = progressPart(attempt, { ...next, at: clock.now() });
    const unchanged = keyUnchanged(taskKey(id, "progress"), progressRevision);
    const guarded = { ...part, guards: [...part.guards, unchanged] };
    const [result] = await store.commit([guarded]);
    return result?.applied ? undefined : AGAIN;
  };
  const busy = `The progress of task ${id} kept changing. Try again later.`;
  await untilHeld(report, () => new TaskRunningError(busy));
}

/** The new progress of an attempt; `undefined` if nothing changes. */
function progressAfter(
  previous: ProgressRecord | undefined,
  update: { percent: number | undefined; advance: number | undefined; detail: unknown },
  attempt: number,
): Omit<ProgressRecord, "at"> | undefined {
  const { percent, advance, detail } = update;
  const base = percent ?? previous?.percent ?? 0;
  const next = clampPercent(percentIn(base + (advance ?? 0)) ?? base);
  const setsPercent = percent !== undefined || advance !== undefined;
  const isPercentUnchanged = previous ? next === previous.percent : !setsPercent;
  if (detail === undefined && isPercentUnchanged) return undefined;
  const shownDetail = detail ?? previous?.detail;
  return { percent: next, ...(shownDetail === undefined ? {} : { detail: shownDetail }), attempt };
}
