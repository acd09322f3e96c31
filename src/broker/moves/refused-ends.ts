/**
 * Decides what to commit next after the store has refused the end of an attempt (`finish.ts`).
 *
 * A refused part returns the entries at its `otherwise` keys. If one of them explains the refusal,
 * the end is adapted to it. If none does, the fence (the guard on the task's state) has failed: the
 * attempt has lost its task.
 */

import type { Entry, PartResult } from "../../store/store.ts";
import { type Attempt, attemptWith } from "../../task/attempts/attempt.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeCancel } from "../../task/records/decode.ts";
import { deadlinesWithSteps, type Sleep } from "./asleep.ts";
import type { FinishContext, Outcome } from "./attempt-outcome.ts";
import { cancelFacts } from "./cancel-facts.ts";
import { blockingKeys, othersOf } from "./next-steps.ts";
import type { ParentSnapshot } from "./parent-update.ts";
import { snoozeAfterRefusal } from "./snooze.ts";

/** How an attempt is to end. */
export interface EndPlan {
  readonly attempt: Attempt;
  readonly outcome: Outcome;
  readonly context: FinishContext;
  /** This step's end cannot create the parent's next steps, and must wake the parent instead. */
  readonly mustWake?: true;
}

type Reads = ReadonlyMap<string, Entry>;

/**
 * The plan to try after a refusal; `undefined` if the attempt has lost its task. Pass `parent` if
 * its state guarded the part.
 */
export function replanEnd(
  plan: EndPlan,
  parent: ParentSnapshot | undefined,
  result: PartResult,
): EndPlan | undefined {
  const { attempt, outcome, context } = plan;
  const reads = new Map(result.reads.flatMap((entry) => (entry ? [[entry.key, entry]] : [])));
  if (parent) return replanStepEnd(plan, parent, reads);
  const cancelEntry = reads.get(taskKey(attempt.id, "cancel"));
  if (cancelEntry) {
    // A damaged request cancels the task too.
    const request = readOr(cancelEntry, decodeCancel);
    const cancel = request ? cancelFacts(request) : { at: context.at };
    return { ...plan, outcome: { kind: "cancelled", cancel } };
  }
  if (outcome.kind === "asleep") return replanSleep(plan, outcome, reads);
  if (outcome.kind === "released" && outcome.guards) {
    return { ...plan, outcome: { kind: "released" } };
  }
  const snooze = outcome.kind === "snoozed" ? snoozeAfterRefusal(outcome, reads) : undefined;
  return snooze && { ...plan, outcome: snooze };
}

function replanSleep(plan: EndPlan, sleep: Sleep, reads: Reads): EndPlan {
  const { attempt, context } = plan;
  // What the task waits for may have happened, or the id of a new step is in use. So the task
  // returns to its queue at once. The records of its steps are stored all the same, and the flag
  // `steps` tells the next attempt to read them.
  const startsWithUsedId = sleep.starts.filter(({ specKey }) => reads.has(specKey));
  const records = [...sleep.writes, ...startsWithUsedId.map(({ taken }) => taken)];
  const writes = [...context.also, ...records, ...deadlinesWithSteps(attempt, context.spec)];
  return {
    ...plan,
    attempt: attemptWith(attempt, { steps: 1 }),
    outcome: { kind: "released" },
    context: { ...context, also: writes },
  };
}

function replanStepEnd(plan: EndPlan, parent: ParentSnapshot, reads: Reads): EndPlan | undefined {
  const { id } = plan.attempt;
  const parentState = reads.get(taskKey(parent.id, "state"));
  if ((parentState?.modRevision ?? 0) !== parent.revision) {
    plan.context.parents?.noteRead(parent.id, parentState);
    return plan;
  }
  // A part that wakes the parent creates no steps, so only the fence can have failed.
  if (parent.mustWake) return undefined;
  // A next step cannot be created, because its id is in use.
  if (blockingKeys(parent, id).some((key) => reads.has(key))) return { ...plan, mustWake: true };
  // A next step may need the results of other steps too. The next try reads those again.
  const hasChanged = (other: string) =>
    reads.get(taskKey(other, "state"))?.modRevision !== parent.others?.get(other)?.modRevision;
  return othersOf(parent, id).some(hasChanged) ? plan : undefined;
}

/** The keys that {@link replanEnd} needs if the end of step `id` is refused. */
export function stepRefusalKeys(parent: ParentSnapshot, id: string): string[] {
  const states = [parent.id, ...othersOf(parent, id)].map((task) => taskKey(task, "state"));
  return [...states, ...blockingKeys(parent, id)];
}
