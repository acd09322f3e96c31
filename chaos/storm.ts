/**
 * The time with faults. Several injectors work in parallel, on the processes, on the store and on
 * the connections to it. Each causes a fault, lets it last, repairs it, waits, and continues with
 * the next one. The kinds of faults are shuffled again after each round, so that none is left out.
 */

import { type Chance, chanceFor } from "../sim/engine/chance.ts";
import { systemClock } from "../src/base/time/clock.ts";
import type { Fault, FaultWorld } from "./targets/target.ts";

/** A fault that happened. */
export interface Happened {
  /** Milliseconds since the start. */
  readonly at: number;
  readonly kind: string;
  readonly what: string;
  readonly ms: number;
}

/** Durations of faults: mostly short, sometimes longer than leases and deadlines. */
const SHORT_MS = [100, 2_000] as const;
const LONG_MS = [2_000, 7_000] as const;
const LONG_SHARE = 0.35;
const PAUSE_MS = [100, 1_200] as const;
const INJECTORS_MAX = 5;

/** Causes and repairs faults. */
export class Storm {
  readonly happened: Happened[] = [];
  readonly #world: Omit<FaultWorld, "chance">;
  readonly #seed: number;
  readonly #say: (line: string) => void;
  #begunAt = 0;
  #injectors = 0;

  /** Monotonic time of the start. */
  get begunAt(): number {
    return this.#begunAt;
  }

  constructor(
    world: Omit<FaultWorld, "chance">,
    { seed, say }: { readonly seed: number; readonly say: (line: string) => void },
  ) {
    this.#world = world;
    this.#seed = seed;
    this.#say = say;
  }

  /** Causes faults, or further ones, for this long. When it resolves, all of them are repaired. */
  async rage(injectors: readonly (readonly Fault[])[], ms: number): Promise<void> {
    this.#begunAt ||= systemClock.monotonic();
    const until = systemClock.monotonic() + ms;
    const busy = injectors
      .slice(0, INJECTORS_MAX)
      .filter((faults) => faults.length > 0)
      .map((faults) => this.#inject(faults, until));
    await Promise.all(busy);
  }

  async #inject(faults: readonly Fault[], until: number): Promise<void> {
    const chance = chanceFor(this.#seed, `hand ${this.#injectors}`);
    this.#injectors += 1;
    let left: Fault[] = [];
    const untilThen = (ms: number) => Math.max(0, Math.min(ms, until - systemClock.monotonic()));
    for (;;) {
      await systemClock.sleep(untilThen(chance.between(...PAUSE_MS)));
      if (systemClock.monotonic() >= until) return;
      if (left.length === 0) left = shuffled(faults, chance);
      const fault = left.pop();
      if (!fault) return;
      const [least, most] = chance.happens(LONG_SHARE) ? LONG_MS : SHORT_MS;
      const ms = untilThen(chance.between(least, most));
      const at = systemClock.monotonic() - this.#begunAt;
      const trouble = await fault.begin({ ...this.#world, chance });
      this.happened.push({ at, kind: fault.kind, what: trouble.what, ms });
      const time = `${(at / 1_000).toFixed(1).padStart(6)} s`;
      this.#say(`${time}  ${fault.kind}: ${trouble.what} (${Math.round(ms)} ms)`);
      await systemClock.sleep(ms);
      await trouble.heal();
    }
  }
}

function shuffled<T>(list: readonly T[], chance: Chance): T[] {
  const keyed = list.map((item) => ({ item, key: chance.next() }));
  return keyed.sort((one, other) => one.key - other.key).map(({ item }) => item);
}
