/** The divergences of one workflow that an operator has accepted, as their plans showed them. */
import type { RetryDivergence } from "../../src/task/define/control.ts";
import type { Call, Point } from "./call.ts";
import { blockText } from "./program.ts";

/** An acceptance counts from its request, because its answer may get lost. */
export class Acceptances {
  readonly #shown: RetryDivergence[] = [];
  /** The names of the records at the first acceptance. */
  #history: readonly string[] = [];

  get exist(): boolean {
    return this.#shown.length > 0;
  }

  add(divergence: RetryDivergence, history: Iterable<string>): void {
    if (!this.exist) this.#history = [...history];
    this.#shown.push(divergence);
  }

  /** Whether a plan has shown this step as the requested or the recorded one. */
  names(step: string): boolean {
    return this.#shown.some(({ requested, recorded }) => step === requested || step === recorded);
  }

  risksUndo(step: string): boolean {
    return this.#shown.some(({ undosAtRisk }) => undosAtRisk.includes(step));
  }

  /** The steps that a call skips on its way to a new step, although no plan has shown either. */
  uncovered(call: Call, point: Point, step: string | undefined): string[] {
    const hasBranches = blockText(call.type.versions[0]).includes("all ");
    if (step === undefined || this.names(step) || hasBranches) return [];
    const isAccepted = (name: string) => this.#shown.some(({ requested }) => requested === name);
    const before = new Set([...point].filter((name) => !isAccepted(name)));
    return call
      .skippedAt(before)
      .filter((name) => this.#history.includes(name) && !this.names(name));
  }
}
