import type { Entry } from "../../store/store.ts";
import type { Asked } from "./asked.ts";
import { leftBehind } from "./misuse.ts";

/** The steps that the handler has asked for in one attempt. */
export class AskedSteps {
  /** Without those that {@link forgetEnded} has removed. */
  readonly byName: Map<string, Asked> = new Map();
  readonly #forgotten = new Set<string>();
  /** Keys of the signals that these steps have taken. */
  readonly #claimed = new Set<string>();

  /** Those whose result has not been delivered. */
  get open(): readonly Asked[] {
    return [...this.byName.values()].filter(({ settled }) => !settled);
  }

  /** Claims a signal for one of them. Returns false if another one has it. */
  claim({ key }: Entry): boolean {
    if (this.#claimed.has(key)) return false;
    this.#claimed.add(key);
    return true;
  }

  /** Whether all of them, and these recorded ones, have ended with all their tasks. */
  areOver(recorded: Iterable<string>): boolean {
    const isOver = (name: string) => this.#forgotten.has(name) || this.byName.get(name)?.isOver;
    return [...this.byName.keys(), ...recorded].every(isOver);
  }

  /**
   * @throws StepMisusedError (`STEP_MISUSED`) if nothing has waited for a step whose name begins
   *   with `prefix`.
   */
  requireAwaited(prefix: string): void {
    for (const { name, awaited, used } of this.byName.values()) {
      if (!awaited && !used && name.startsWith(prefix)) throw leftBehind(name);
    }
  }

  /** Keeps only the names of steps that are over: each input of a chunk has its own steps. */
  forgetEnded(): void {
    for (const [name, asked] of this.byName) {
      if (!asked.settled || !asked.isOver) continue;
      this.byName.delete(name);
      this.#forgotten.add(name);
    }
  }
}
