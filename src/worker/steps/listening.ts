import type { CancelTimer } from "../../base/clock.ts";
import type { Wakeup } from "../../base/wakeup.ts";
import { bellKey } from "../../task/step-keys.ts";
import type { Asked } from "./asked.ts";
import { wakerOf } from "./sleep-plan.ts";
import type { StepDesk } from "./step-desk.ts";
import { newsOf } from "./step-news.ts";

/** Pause between two looks at all steps, if there are too many to listen to, or something runs. */
const LOOK_MS = 500;
/** The same for a handler that rests: a watch may have died unnoticed. */
const LOOK_RESTING_MS = 5_000;
/** Most keys to listen to; with more, all steps are looked at every {@link LOOK_MS}. */
const KEYS_MAX = 16;
/** With more keys, the ends of so many milliseconds are looked at together. */
const TOGETHER_MS = 20;

/** How long to listen, in milliseconds. */
export interface Pause {
  /** Until a result may be delivered that is held back. */
  readonly heldMs: number;
  /** Until the task falls asleep; 0: the handler does not rest. */
  readonly restMs: number;
  /** Until progress may be reported. */
  readonly tellMs: number;
}

/** Waits for news while a handler is awake. */
export class Listening {
  readonly #desk: StepDesk;
  readonly #stirred: Wakeup;
  /** Groups of steps that were waited for before. */
  readonly #known = new WeakSet<object>();

  constructor(desk: StepDesk, stirred: Wakeup) {
    this.#desk = desk;
    this.#stirred = stirred;
  }

  /** Resolves when something may have happened to a step, or when the pause is over. */
  async wait(open: readonly Asked[], { heldMs, restMs, tellMs }: Pause): Promise<void> {
    const { world, news, giveUp } = this.#desk.with;
    const keys = newsOf(open, bellKey(this.#desk.host.attempt.id), this.#choose);
    const isHeard = keys.size <= KEYS_MAX;
    let soon: CancelTimer | undefined;
    const deaf = news.listen(keys, isHeard, (steps) => {
      for (const each of steps) each.lookAgain();
      // Each look reads all that are open.
      if (isHeard) this.#stirred.ring();
      else soon ??= world.clock.after(TOGETHER_MS, () => this.#stirred.ring());
    });
    const now = world.clock.now();
    const lookMs = restMs > 0 && isHeard ? LOOK_RESTING_MS : LOOK_MS;
    const look = () => {
      for (const each of open) each.lookAgain();
      this.#stirred.ring();
    };
    const leftMs = Math.min(...open.map(({ until = Number.POSITIVE_INFINITY }) => until)) - now;
    const timers = [
      world.clock.after(Math.min(lookMs, Math.max(0, leftMs)), look),
      world.clock.after(Math.min(heldMs || restMs || lookMs, tellMs), () => this.#stirred.ring()),
    ];
    await this.#stirred.wait(giveUp);
    for (const cancel of timers) cancel();
    soon?.();
    deaf();
  }

  /** Of steps that are needed together, the one whose end is waited for. */
  readonly #choose = (together: object, group: readonly Asked[]): Asked | undefined => {
    const isFirst = !this.#known.has(together);
    this.#known.add(together);
    return wakerOf(group, isFirst, this.#desk.with.world.random);
  };
}
