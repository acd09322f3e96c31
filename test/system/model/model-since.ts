/** Rule 13: what the history shows of the earlier calls of a handler. */

import type { Fact } from "./simulation.ts";

/** A function without an undo has no record until a try has ended, nor a race until its end. */
export function hasRecord({ kind, undo, hasTried, outcome }: Fact): boolean {
  if (kind === "function") return Boolean(undo ?? hasTried ?? outcome);
  return kind !== "cleanup" && (kind !== "race" || outcome !== undefined);
}

/** Where in the history earlier calls are known to have been. */
export class Traces {
  /** The place of the last event that they are known to have received. */
  readonly reached: number;
  /** The places of the events after which they have requested a step; 0 is the start. */
  readonly #requestedAfter: ReadonlySet<number>;

  constructor(facts: readonly Fact[]) {
    const recorded = facts.filter(hasRecord);
    const requested = recorded.filter(({ kind }) => kind !== "race").map(({ event }) => event);
    // The end of a function or a task is stored whether or not the handler receives it.
    const received = recorded.filter(({ kind }) => kind !== "function" && kind !== "task");
    this.reached = Math.max(
      0,
      ...requested,
      ...received.map(({ echo = 0, position = echo }) => position),
    );
    this.#requestedAfter = new Set(requested);
  }

  /** Whether they had got past the point that directly follows this event. */
  havePassed(event: number): boolean {
    return this.#requestedAfter.has(event) || this.reached > event;
  }
}

/** The events that nothing shows to have been received are first come, first served again. */
export function unplace(facts: readonly Fact[]): void {
  const { reached } = new Traces(facts);
  for (const fact of facts.filter(({ position = 0 }) => position > reached)) {
    [fact.position, fact.wasDelivered] = [undefined, true];
  }
}
