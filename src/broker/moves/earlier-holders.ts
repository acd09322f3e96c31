/**
 * The earlier holders of a key with `unique.replace`; see `enqueue/replace.ts`.
 *
 * The key's entry lists those that had not stopped when its task was created, and each of them has
 * a mark under `replaced/`. The commit that ends one without effect deletes its mark. So a mark
 * whose task has ended or is gone says that the work may have been done, whatever its retention.
 * A task with plain `unique` knows no marks, so its end decides for as long as that is kept.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { del, type Write } from "../../store/part.ts";
import { prefixRange } from "../../store/range.ts";
import { getSince, requireSince } from "../../store/read-since.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { claimOf } from "../../task/define/claim.ts";
import { failureOf, ReplacedTooLateError, type TaskFailure } from "../../task/failure.ts";
import { claimCopyKey, replacedKey } from "../../task/keys/claim-keys.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import {
  mustKeepEntries,
  readOr,
  readRecords,
  type StoredTask,
} from "../../task/read/task-reader.ts";
import { currentState, hasSteps, isInDoubt, mayHaveWorked } from "../../task/records/current.ts";
import { decodeClaim } from "../../task/records/decode.ts";
import type { ClaimRecord, SpecRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import type { Outcome } from "./attempt-outcome.ts";
import { restoredClaim } from "./claim-holder.ts";
import { deferredOutcome, untilStopped } from "./defer.ts";

/** Most marks that one commit deletes. A key has one or two. */
const MARKS_MAX = 16;

/** Sorts earlier holders of a claim into those that are active and those that have stopped. */
export async function standingsOf(
  store: Store,
  { key, modRevision }: Pick<Entry, "key" | "modRevision">,
  ids: readonly string[],
  { inDoubt }: Pick<ClaimRecord, "inDoubt"> = {},
): Promise<{ earlier: string[]; settled: string[]; inDoubt: string | undefined }> {
  const found = { earlier: [] as string[], settled: [] as string[], inDoubt };
  for (const id of ids) {
    const standing = await standingOf(store, key, id, modRevision);
    (standing === "active" ? found.earlier : found.settled).push(id);
    if (standing === "in-doubt") found.inDoubt ??= id;
  }
  return found;
}

/** Whether an earlier holder or a task below it is active, or else may have done the work. */
async function standingOf(
  store: Store,
  claim: string,
  id: string,
  since: Revision,
): Promise<"active" | "in-doubt" | "stopped"> {
  const read = await readRecords(store, id);
  requireSince(since, read.readRevision);
  if (mustKeepEntries(read)) return "active";
  const { task, readRevision } = read;
  const end = task && claimOf(task.spec) === claim && currentState(task.spec, task.state);
  if (end && !isFinal(end.state)) return "active";
  let hasDoubt = false;
  if (end && hasSteps(end)) {
    for await (const below of tasksBelow(store, id, { since: readRevision })) {
      const step = currentState(below.task.spec, below.task.state);
      if (!isFinal(step.state)) return "active";
      // An earlier failure was for the workflow to handle.
      hasDoubt ||= isInDoubt(step) && step.at >= (end.cancel?.at ?? end.at);
    }
  }
  const isPlain = end && task.spec.unique !== undefined;
  if (isPlain && !hasDoubt && !mayHaveWorked(end, task.spec.atMostOnce === 1)) return "stopped";
  const mark = await getSince(store, replacedKey(claim, id), readRevision);
  return hasDoubt || mark ? "in-doubt" : "stopped";
}

/** The outcome of an attempt that must not begin, because of the tasks that its task replaces. */
export async function heldByReplaced(
  { state, accepted, fence }: Attempt,
  spec: SpecRecord,
  { store, runtime, giveUp }: { store: Store; runtime: Runtime; giveUp: AbortSignal },
): Promise<Outcome | undefined> {
  // An earlier attempt has passed this check.
  if (hasSteps(state) || accepted) return undefined;
  const check = () => checkEarlier(store, spec, fence, runtime.clock.now());
  return untilAnswered(check, runtime, giveUp);
}

async function checkEarlier(store: Store, spec: SpecRecord, fence: Revision, now: number) {
  const claim = claimOf(spec) as string;
  const entry = await restoredClaim(store, claim, fence, now);
  const record = entry && readOr(entry, decodeClaim);
  if (record?.id !== spec.id) {
    // It has been replaced itself. A task that waits again with a request is cancelled.
    const request = await getSince(store, taskKey(spec.id, "cancel"), entry?.modRevision ?? fence);
    return request && ({ kind: "snoozed", delayMs: 0 } as const);
  }
  const seen = { key: claim, modRevision: Math.max(fence, entry?.modRevision ?? 0) };
  const { earlier, inDoubt } = await standingsOf(store, seen, record.earlier ?? [], record);
  // Usually the task was deferred until they had stopped; see `wait-for-replaced.ts`.
  if (earlier[0] !== undefined) return deferredOutcome(store, untilStopped(earlier[0]));
  if (inDoubt === undefined) return undefined;
  return { kind: "failed", ...tooLate(spec.id, inDoubt) } as const;
}

/** The failure of a task whose earlier holder `inDoubt` may have done the work. */
export function tooLate(id: string, inDoubt: string): { error: TaskFailure; reason: "no-retry" } {
  const { stack: _ours, ...error } = failureOf(new ReplacedTooLateError(id, inDoubt));
  return { error, reason: "no-retry" };
}

/** Whether a task has failed with {@link tooLate}, and its time has not come yet. */
export function failedAhead({ spec, state }: StoredTask, now: number): boolean {
  const hasFailed = state?.state === "failed" && state.error?.code === "REPLACED_TOO_LATE";
  return hasFailed && spec.replace !== undefined && (spec.dueAt ?? now) > now;
}

/** Deletes what a claim has under `replaced/`, except what `record` still needs. */
export async function staleMarkDeletes(
  store: Store,
  claim: string,
  { earlier = [], inDoubt }: Pick<ClaimRecord, "earlier" | "inDoubt"> = {},
): Promise<Write[]> {
  const copy = claimCopyKey(claim);
  const { entries } = await store.range(prefixRange(copy), { limit: MARKS_MAX });
  // A worker may have read the record before the doubt was written into it.
  const needed = [...earlier, ...(inDoubt ? [inDoubt] : [])].map((id) => replacedKey(claim, id));
  if (earlier.length > 0) needed.push(copy);
  return entries.flatMap(({ key }) => (needed.includes(key) ? [] : del(key)));
}
