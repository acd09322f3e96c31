/** Rules 1, 3 and 4: which events a handler may receive next. */

import type { Mailbox } from "./model-mail.ts";
import type { Key } from "./record.ts";
import type { Letter, Step } from "./simulation.ts";

/** An event that has not been delivered to this call of the handler. */
export interface Event {
  readonly step: Step;
  /** Its delivery in the record. */
  readonly key: Key;
  /** Its place in the order of the store, and its time. */
  readonly stamp: number;
  readonly at: number;
  /** The place in the record from which on it could be delivered. */
  readonly order: number;
  readonly letter?: Letter;
}

function eventsOf(step: Step, mail: Mailbox): Event[] {
  const { outcome, stamp = 0, at = 0, commit: order = 0, path, winner } = step.fact;
  const key: Key = step.kind === "race" ? `deliver ${path} race ${winner}` : `deliver ${path}`;
  const letter = step.resting ? undefined : mail.oldest(step.signal);
  return [
    ...(outcome ? [{ step, key, stamp, at, order }] : []),
    ...(letter ? [{ ...letter, step, key: `${key} signal` as const, letter }] : []),
  ];
}

const isTimer = ({ step, letter }: Event) => step.fact.due !== undefined && !letter;
const isEmptyMap = ({ step }: Event) => step.kind === "map" && !Object(step.fact.input).length;

/** The open step that comes first in the recorded history. */
export function nextInHistory(steps: readonly Step[]): Step | undefined {
  const placed = steps.filter(({ open, fact }) => open && fact.position !== undefined);
  return placed.sort((one, other) => (one.fact.position ?? 0) - (other.fact.position ?? 0))[0];
}

/** The new events of which any may be next. There are several only where the rules leave a tie. */
export function allowedEvents(steps: readonly Step[], mail: Mailbox): Event[] {
  const all = steps
    .filter(({ open, scope }) => open && !scope.lost)
    .flatMap((step) => eventsOf(step, mail))
    // Rule 4: of the waits for one signal the oldest stays first, because sorting is stable.
    .sort((one, other) => one.stamp - other.stamp);
  const races = all.filter(({ step }) => step.kind === "race");
  if (races.length > 0) return races;
  const events = all.filter((event) => !isEmptyMap(event));
  const [first] = events;
  const stored = events.find((event) => !isTimer(event));
  // A timer comes before the first event with a later timestamp, so it ties with an equal one.
  const isOnTime = (event: Event) =>
    event === first || (first && isTimer(first) && event.at === first.at);
  const sharesCommit = ({ order, letter }: Event) =>
    !letter && !stored?.letter && order === stored?.order;
  // A date from before the task's creation overtakes no stored event, but may overtake timers.
  const isOldDate = ({ step, stamp }: Event) =>
    (step.fact.due ?? 0) < 0 && stamp < (stored?.stamp ?? Number.POSITIVE_INFINITY);
  const isAllowed = (event: Event) =>
    isTimer(event)
      ? isOnTime(event) || isOldDate(event)
      : (event === stored || sharesCommit(event)) && isOnTime(stored as Event);
  // What an earlier run has received may still count as history, which comes first.
  const old = events.find(({ step, letter }) => step.fact.wasDelivered && !letter);
  return [
    ...events.filter((event) => isAllowed(event) || event === old),
    ...all.filter(isEmptyMap),
  ];
}
