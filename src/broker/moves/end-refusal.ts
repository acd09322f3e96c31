/** Finds out why the store refused to end an attempt, from the entries that it returned. */
import type { Entry, PartResult } from "../../store/store.ts";
import { ADMISSION_KEY, taskKey } from "../../task/keys/keyspace.ts";
import type { Sleep, StepStart } from "./asleep.ts";
import type { Outcome } from "./finish.ts";
import { blockingKeys, othersOf } from "./next-steps.ts";
import type { ParentSeen } from "./parent-news.ts";
import { snoozeAgain } from "./wait-again.ts";

/** Why the end of an attempt was refused. */
export type EndRefusal =
  /** The attempt no longer holds its task. */
  | { readonly is: "task-lost" }
  | { readonly is: "cancel-requested"; readonly request: Entry }
  | { readonly is: "parent-changed"; readonly id: string; readonly state: Entry | undefined }
  /** Another step of the same join has changed. */
  | { readonly is: "sibling-changed" }
  /** The next step cannot be created, because its id is in use or the store is full. */
  | { readonly is: "next-step-blocked" }
  /** The agent that the task waits for may have changed. `snooze` is the outcome to try next. */
  | { readonly is: "agent-changed"; readonly snooze: Outcome }
  /** The store has no room for the steps that the sleep would start. */
  | { readonly is: "store-full"; readonly sleep: Sleep }
  /** What the task waits for may have happened, or some of its new steps exist already. */
  | { readonly is: "sleep-outdated"; readonly sleep: Sleep; readonly existing: StepStart[] };

/** Classifies a refused end of task `id`. Pass `parent` if its state guarded the part. */
export function endRefusal(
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
export function stepRefusalKeys(parent: ParentSeen, id: string): string[] {
  const states = [parent.id, ...othersOf(parent, id)].map((task) => taskKey(task, "state"));
  return [...states, ...blockingKeys(parent, id)];
}
