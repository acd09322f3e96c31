/** What handlers find outside of their steps: a database, and the time. */
import type { Chance } from "../engine/chance.ts";
import type { Call } from "./call.ts";
import type { Query, Sleep } from "./program.ts";

/** Longer than a replay waits for a query that was quick at first. */
const SLOW_MS = 2_500;
const LENGTHS_MS = [5, 30, 30, 200, 600, SLOW_MS];

/** The state of one world that is not in the store. */
export class Outside {
  /** The workflows whose user has been deleted. */
  readonly deleted: Set<string> = new Set();
  /** The workflows that get a signal sooner or later. */
  readonly signalled: Set<string> = new Set();
  readonly #effects = new Set<string>();
  readonly #chance: Chance;

  constructor(chance: Chance) {
    this.#chance = chance;
  }

  /** Work of a workflow has had its effect, whether or not that gets recorded. */
  noteEffect(id: string, effect: string): void {
    this.#effects.add(`${id} ${effect}`);
  }

  lengthOf({ speed }: Query, call: Call): number {
    if (speed === "varies") return this.#chance.pick(LENGTHS_MS);
    const slowOne = call.history.size > 2 ? "declines" : "recovers";
    return speed === slowOne ? SLOW_MS : 10;
  }

  /** Whether the answer to a query makes the handler return. */
  endsEarly({ returnsOn }: Query, { id }: Call): boolean {
    if (returnsOn === "deletion") return this.deleted.has(id);
    return returnsOn !== undefined && this.#effects.has(`${id} ${returnsOn.effect}`);
  }

  /** Whether `if (Date.now() < deadline)` skips a wait. No right code skips one with a signal. */
  skips({ name, isGuarded, takesSignal }: Sleep, call: Call, now: number): boolean {
    if (!isGuarded || (takesSignal && this.signalled.has(call.id))) return false;
    return (call.history.get(name)?.until ?? Number.POSITIVE_INFINITY) <= now;
  }
}
