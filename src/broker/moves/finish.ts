/**
 * Records the outcome of an attempt, which is one run of a task's handler. The task either ends
 * (succeeded, failed, cancelled) or waits again (for a retry, a time, its steps, or a worker).
 *
 * `finishPart` turns the outcome into one `Part`: writes that apply only if the part's conditions,
 * its "guards", hold. `endAttempt` commits the part. If that is refused, it finds the cause, adapts
 * the outcome, and commits again. The guards are:
 *
 * - The attempt still holds the task: its state has the revision at which it was taken (the
 *   "fence").
 * - If the task is to wait again, nobody has asked to cancel it. Such a request is a separate key,
 *   `task/{id}#cancel`, and does not change the state. If it exists, the task ends as cancelled
 *   instead. So a request wins over every wait, and loses to every end.
 * - If the task is a step (a child task of a workflow) and ends, its parent's state is as it was
 *   read. The same part may wake the parent, or create the parent's next steps
 *   (`parent-update.ts`).
 */

import { del, type Part, put, type Write } from "../../store/part.ts";
import type { Entry, PartResult } from "../../store/store.ts";
import {
  type Attempt,
  attemptHolds,
  attemptWith,
  indexedTask,
} from "../../task/attempts/attempt.ts";
import { uniqueDeletes } from "../../task/define/claim.ts";
import { missingHookDeletes } from "../../task/indexes/lasting-findings.ts";
import { ADMISSION_KEY, expireKey, signalKey, taskKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { hasFamily, UNDO } from "../../task/records/current.ts";
import { decodeCancel } from "../../task/records/decode.ts";
import { expectedEntry, expireRecord } from "../../task/records/index-entries.ts";
import { toEnded } from "../../task/records/next-state.ts";
import { type CancelFacts, encodeRecord } from "../../task/records/records.ts";
import type { FinalState } from "../../task/records/state.ts";
import type { EndedState } from "../../task/records/state-record.ts";
import { deadlinesWithSteps, type Sleep, type StepStart, sleepForSpace } from "./asleep.ts";
import type { FinishFacts, FinishPart, Outcome } from "./attempt-outcome.ts";
import { undoesFirst } from "./begin-undo.ts";
import { cancelFacts } from "./cancel-facts.ts";
import { type Ending, expiryWrite } from "./expiry.ts";
import { movePart } from "./move.ts";
import { blockingKeys, othersOf, type StateSeen } from "./next-steps.ts";
import type { ParentSeen } from "./parent-update.ts";
import { writtenState } from "./parents.ts";
import { permitDeletes } from "./permits.ts";
import { sweepPart } from "./sweep.ts";
import {
  deferred,
  redefined,
  released,
  retried,
  sleeps,
  snoozeAgain,
  snoozed,
  waitsWith,
} from "./wait-again.ts";

/** The result of ending an attempt. */
export interface Ended {
  /** The recorded outcome: a requested cancellation replaces one that lets the task wait again. */
  readonly kind: Outcome["kind"];
  /** For a step: its parent's state just before the commit. */
  readonly parent: ParentSeen | undefined;
  /**
   * If the task has a retention of 0, and neither has steps nor is one: the part that removes it.
   * Commit that once those who wait for the task have seen its end.
   */
  readonly sweep: Part | undefined;
  /** For a step: the state that was stored. */
  readonly stored: StateSeen | undefined;
}

/**
 * Commits an ending's part, together with the entry that tells the Beat when to remove the task.
 * Retries while the store is unavailable.
 */
export type EndingCommit = (ending: Ending, parent?: ParentSeen) => Promise<PartResult>;

/**
 * Ends an attempt. After a refusal, it adapts the part to the cause and commits again. Returns
 * `undefined` if the attempt no longer holds its task; then nothing was written.
 *
 * @throws what `commit` throws.
 */
export async function endAttempt(
  commit: EndingCommit,
  running: Attempt,
  decided: Outcome,
  given: FinishFacts,
): Promise<Ended | undefined> {
  let attempt = running;
  let outcome = decided;
  let facts = given;
  // Set if this step's end cannot create the parent's next steps, and must wake the parent instead.
  let mustWake = false;
  const { id } = attempt;
  const { parents, spec, at } = facts;
  const parentId = (spec ?? attempt.ready).parent?.id;
  for (;;) {
    const endsStep = parentId !== undefined && ENDS.has(outcome.kind);
    let parent = endsStep ? await parents?.of(parentId, id) : undefined;
    if (parent && mustWake) parent = { ...parent, mustWake: true };
    const finish = finishPart(attempt, outcome, facts, parent);
    const result = await commit(finish, parent);
    if (result.applied) {
      if (outcome.kind === "asleep") parents?.wrote(id, finish.part, result.revision);
      // A workflow with steps to undo has not ended yet: it has returned to its queue to undo them.
      const kind = undoesFirst(attempt.state, outcome.kind) ? "released" : outcome.kind;
      const stored = parent && writtenState(id, finish.part, result.revision);
      return { kind, parent, sweep: finish.sweep, stored };
    }
    const refusal = endRefusal(id, outcome, parent, result);
    switch (refusal.is) {
      case "task-lost":
        return undefined;
      case "cancel-requested":
        outcome = { kind: "cancelled", cancel: cancelFactsIn(refusal.request, at) };
        break;
      case "parent-changed":
        parents?.saw(refusal.id, refusal.state);
        break;
      case "sibling-changed":
        // The next iteration reads the siblings again.
        break;
      case "next-step-blocked":
        mustWake = true;
        break;
      case "agent-changed":
        outcome = refusal.snooze;
        break;
      case "store-full":
        outcome = sleepForSpace(refusal.sleep, at);
        break;
      case "sleep-outdated": {
        const records = [...refusal.sleep.writes, ...refusal.existing.map(({ taken }) => taken)];
        const also = [...facts.also, ...records, ...deadlinesWithSteps(attempt, spec)];
        facts = { ...facts, also };
        // The task returns to its queue at once, with the records of its steps. The next attempt
        // must know that it has steps.
        attempt = attemptWith(attempt, { steps: 1 });
        outcome = { kind: "released" };
        break;
      }
      default:
        return refusal satisfies never;
    }
  }
}

const ENDS: ReadonlySet<Outcome["kind"]> = new Set(["succeeded", "failed", "cancelled"]);

/**
 * Builds the part that ends an attempt: it writes the new state and its index entries. If the part
 * is refused, the result has the entries from which `endRefusal` tells the cause.
 */
export function finishPart(
  attempt: Attempt,
  outcome: Outcome,
  facts: FinishFacts,
  parent?: ParentSeen,
): FinishPart {
  const endAs = (end: AttemptEnd, to: FinalState, more: Partial<FinishFacts> = {}) => {
    const fields = "undone" in outcome ? { ...end, undo: UNDO.done } : end;
    return ended(attempt, fields, to, { ...facts, ...more }, parent);
  };
  switch (outcome.kind) {
    case "succeeded": {
      const { result } = outcome;
      const hasOrIsStep = hasFamily(attempt.ready, attempt.state);
      return hasOrIsStep ? endAs({ result }, "succeeded") : succeeded(attempt, result, facts);
    }
    case "failed":
      return endAs({ error: outcome.error, reason: outcome.reason }, "failed");
    case "cancelled": {
      const { cancel, exit } = outcome;
      return endAs({ cancel, ...(exit && { error: exit }) }, "cancelled", { acknowledge: true });
    }
    case "retry":
      return retried(attempt, outcome, facts);
    case "snoozed":
      return facts.startOver
        ? waitsWith(attempt, facts.startOver, facts)
        : snoozed(attempt, outcome, facts);
    case "released":
      if (outcome.defers) return deferred(attempt, outcome.defers, facts);
      return outcome.spec ? redefined(attempt, outcome.spec, facts) : released(attempt, facts);
    case "asleep":
      return sleeps(attempt, outcome, facts);
  }
}

/** Who has asked to cancel, why and when. For a damaged request, only the time `now`. */
function cancelFactsIn(entry: Entry, now: number): CancelFacts {
  const cancelRequest = readOr(entry, decodeCancel);
  return cancelRequest ? cancelFacts(cancelRequest) : { at: now };
}

/** The fields of a state that describe how the last attempt ended. */
type AttemptEnd = Pick<EndedState, "result" | "error" | "reason" | "cancel" | "undo">;

/** Builds the part that puts a task in the end state `to`. */
function ended(
  attempt: Attempt,
  outcome: AttemptEnd,
  to: FinalState,
  { at, retention, spec, acknowledge, also, stepsEnded, leavesPermits, seeds }: FinishFacts,
  parent: ParentSeen | undefined,
): FinishPart {
  const { id, state } = attempt;
  const task = indexedTask(attempt, spec);
  const keepMs = to === "succeeded" ? retention.succeededMs : retention.failedMs;
  const final = toEnded(state, to, at, keepMs, outcome);
  const answers = acknowledge ? acknowledgeWrites(id, state.worker) : [];
  const part = movePart(task, state, final, {
    guards: [attemptHolds(attempt)],
    also: [...answers, ...also],
    ...(parent && { parent, otherwise: stepRefusalKeys(parent, id) }),
    stepsEnded,
    leavesPermits,
    seeds,
  });
  // A task that is not kept is removed right away, except for two sorts. Removing a workflow needs
  // reads (`sweepUnkept`), and a step is removed with its parent.
  if (keepMs > 0 || hasFamily(task, state)) return { part, sweep: undefined };
  const record = expireRecord(task, final, state.attempt - 1);
  return { part, sweep: sweepPart(expireKey(final.expireAt, id), id, record) };
}

/**
 * Like {@link ended}, for a success: a cheaper part, because most attempts succeed. To save a
 * write, the task's entry under `expire/`, which says when to remove it, may be left to the caller,
 * who can share one among several tasks. Not for tasks that have steps or are steps.
 */
function succeeded(attempt: Attempt, result: unknown, facts: FinishFacts): FinishPart {
  const { at, retention, spec, acknowledge, also } = facts;
  const { id, state } = attempt;
  const task = indexedTask(attempt, spec);
  const keepMs = retention.succeededMs;
  const final = toEnded(state, "succeeded", at, keepMs, { result });
  const encoded = encodeRecord(final);
  const earlierAttempts = state.attempt - 1;
  const bytes = facts.specBytes === undefined ? undefined : facts.specBytes + encoded.byteLength;
  const record = expireRecord(task, final, earlierAttempts, bytes);
  const expiry = { id, expireAt: final.expireAt, record };
  const holds = attemptHolds(attempt);
  const stateKey = holds.key;
  const writes = [put(stateKey, encoded)];
  writes.push(...uniqueDeletes(task), ...permitDeletes(state), ...missingHookDeletes(task));
  // A task that needed several attempts may be retried by hand, which must delete its entry.
  const sharesExpiry = earlierAttempts === 0 && keepMs > 0;
  if (!sharesExpiry) writes.push(expiryWrite(expiry));
  // Deletes the entry by which an agent keeps a slot for this task.
  if (task.agent !== undefined || state.reserved !== undefined)
    writes.push(...expectedEntry(task, state).map(({ key }) => del(key)));
  if (acknowledge) writes.push(...acknowledgeWrites(id, state.worker));
  writes.push(...also);
  // After a lost response, the value of the `witness` key shows whether the part was applied.
  const part: Part = { guards: [holds], writes, witness: stateKey };
  if (sharesExpiry) return { part, expiry, sweep: undefined };
  const key = expireKey(final.expireAt, id);
  return { part, sweep: keepMs > 0 ? undefined : sweepPart(key, id, record) };
}

/** Deletes a request to cancel the task, and the message that told its worker of it. */
export function acknowledgeWrites(id: string, worker: string | undefined): Write[] {
  const cancel = del(taskKey(id, "cancel"));
  return worker === undefined ? [cancel] : [cancel, del(signalKey(worker, id))];
}

/** Why the end of an attempt was refused. */
type EndRefusal =
  /** The attempt no longer holds its task. */
  | { readonly is: "task-lost" }
  | { readonly is: "cancel-requested"; readonly request: Entry }
  | { readonly is: "parent-changed"; readonly id: string; readonly state: Entry | undefined }
  /** Another step has changed whose result the parent's next step needs too. */
  | { readonly is: "sibling-changed" }
  /** The next step cannot be created, because its id is in use or the store is full. */
  | { readonly is: "next-step-blocked" }
  /** The agent that the task waits for may have changed. `snooze` is the outcome to try next. */
  | { readonly is: "agent-changed"; readonly snooze: Outcome }
  /** The store has no space for the steps that the sleep would start. */
  | { readonly is: "store-full"; readonly sleep: Sleep }
  /** What the task waits for may have happened, or some of its new steps exist already. */
  | { readonly is: "sleep-outdated"; readonly sleep: Sleep; readonly existing: StepStart[] };

/** Classifies a refused end of task `id`. Pass `parent` if its state guarded the part. */
function endRefusal(
  id: string,
  outcome: Outcome,
  parent: ParentSeen | undefined,
  { reads }: PartResult,
): EndRefusal {
  const found = new Map(reads.flatMap((entry) => (entry ? [[entry.key, entry] as const] : [])));
  if (parent) return refusalOfStep(id, parent, found);
  const request = found.get(taskKey(id, "cancel"));
  if (request) return { is: "cancel-requested", request };
  if (outcome.kind === "asleep") {
    if (found.has(ADMISSION_KEY)) return { is: "store-full", sleep: outcome };
    const existing = outcome.starts.filter(({ specKey }) => found.has(specKey));
    return { is: "sleep-outdated", sleep: outcome, existing };
  }
  const snooze = outcome.kind === "snoozed" && snoozeAgain(outcome, found);
  return snooze ? { is: "agent-changed", snooze } : { is: "task-lost" };
}

function refusalOfStep(id: string, parent: ParentSeen, found: Map<string, Entry>): EndRefusal {
  const state = found.get(taskKey(parent.id, "state"));
  if ((state?.modRevision ?? 0) !== parent.revision) {
    return { is: "parent-changed", id: parent.id, state };
  }
  // A part that wakes the parent creates no steps, so only the fence can have failed.
  if (parent.mustWake) return { is: "task-lost" };
  if (blockingKeys(parent, id).some((key) => found.has(key))) return { is: "next-step-blocked" };
  const hasChanged = (other: string) =>
    found.get(taskKey(other, "state"))?.modRevision !== parent.others?.get(other)?.modRevision;
  return { is: othersOf(parent, id).some(hasChanged) ? "sibling-changed" : "task-lost" };
}

/** The keys that {@link endRefusal} needs if the end of step `id` is refused. */
function stepRefusalKeys(parent: ParentSeen, id: string): string[] {
  const states = [parent.id, ...othersOf(parent, id)].map((task) => taskKey(task, "state"));
  return [...states, ...blockingKeys(parent, id)];
}
