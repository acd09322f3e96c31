/**
 * The earlier holders of a key with `unique.replace`; see `enqueue/replace.ts`.
 *
 * The key's entry lists those that had not stopped when its task was created, and each of them has
 * a mark under `replaced/`. The commit that ends one without effect deletes its mark. So a mark
 * whose task has ended or is gone says that the work may have been done, whatever its retention.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { del, type Write } from "../../store/part.ts";
import { prefixRange } from "../../store/range.ts";
import { getSince, requireSince } from "../../store/read-since.ts";
import type { Revision, Store } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { claimOf } from "../../task/define/claim.ts";
import { failureOf, ReplacedTooLateError } from "../../task/failure.ts";
import { isInDoubt } from "../../task/indexes/replaced-marks.ts";
import { replacedKey } from "../../task/keys/claim-keys.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { tasksBelow } from "../../task/read/steps-of.ts";
import { mustKeepEntries, readOr, readRecords } from "../../task/read/task-reader.ts";
import { currentState } from "../../task/records/current.ts";
import { decodeClaim } from "../../task/records/decode.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { isFinal } from "../../task/records/state.ts";
import type { Outcome } from "./attempt-outcome.ts";

/** How often a task checks earlier holders for which its limit does not hold it back. */
const POLL_MS = 1_000;
/** Most marks that one commit deletes. A key has one or two. */
const MARKS_MAX = 16;

/** Whether an earlier holder or a task below it is active, or else may have done the work. */
export async function standingOf(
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
  if (end && end.steps === 1) {
    for await (const below of tasksBelow(store, id, { since: readRevision })) {
      const step = currentState(below.task.spec, below.task.state);
      if (!isFinal(step.state)) return "active";
      // An earlier failure was for the workflow to handle.
      hasDoubt ||= isInDoubt(step) && step.at >= (end.cancel?.at ?? end.at);
    }
  }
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
  if (state.steps === 1 || accepted) return undefined;
  return untilAnswered(() => checkEarlier(store, spec, fence), runtime, giveUp);
}

async function checkEarlier(store: Store, spec: SpecRecord, fence: Revision) {
  const claim = claimOf(spec) as string;
  const entry = await getSince(store, claim, fence);
  const record = entry && readOr(entry, decodeClaim);
  if (record?.id !== spec.id) {
    // It has been replaced itself. A task that waits again with a request is cancelled.
    const request = await getSince(store, taskKey(spec.id, "cancel"), entry?.modRevision ?? fence);
    return request && ({ kind: "snoozed", delayMs: 0 } as const);
  }
  let { inDoubt } = record;
  for (const id of record.earlier ?? []) {
    const standing = await standingOf(store, claim, id, fence);
    if (standing === "in-doubt") inDoubt ??= id;
    if (standing !== "active") continue;
    const waitsFor = `task ${id}, which it replaces, to stop`;
    return { kind: "snoozed", delayMs: POLL_MS, waitsFor } as const;
  }
  if (inDoubt === undefined) return undefined;
  const { stack: _ours, ...error } = failureOf(new ReplacedTooLateError(spec.id, inDoubt));
  return { kind: "failed", error, reason: "no-retry" } as const;
}

/** Deletes the marks of a claim, except those of the tasks in `kept`. */
export async function staleMarkDeletes(
  store: Store,
  claim: string,
  kept: readonly string[] = [],
): Promise<Write[]> {
  const { entries } = await store.range(prefixRange(replacedKey(claim, "")), { limit: MARKS_MAX });
  const needed = kept.map((id) => replacedKey(claim, id));
  return entries.flatMap(({ key }) => (needed.includes(key) ? [] : del(key)));
}
