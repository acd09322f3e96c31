/** The divergences of one workflow that an operator has accepted, as their plans showed them. */
import type { RetryDivergence } from "../../src/task/define/control.ts";
import type { Call, Point } from "./call.ts";
import { blockText } from "./program.ts";

/** An acceptance counts from its request, because its answer may get lost. */
export class Acceptances {
  readonly #shown: RetryDivergence[] = [];
  /** The names of the records at the first acceptance. */
  #history: readonly string[] = [];
  /** The recorded steps that are required again. */
  readonly #lapsed = new Set<string>();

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

  /**
   * A call has gone to sleep. The other version counts as accepted code if it has an accepted step
   * too, and then the skipped steps that it requests are required again (rule 17).
   */
  slept({ requests }: Call): void {
    const isRequested = ({ requested = "" }: RetryDivergence) => requests.has(requested);
    if (!this.#shown.some(isRequested)) return;
    for (const each of this.#shown)
      if (!isRequested(each) && requests.has(each.recorded)) this.#lapsed.add(each.recorded);
  }

  hasLapsed({ recorded }: RetryDivergence): boolean {
    return this.#lapsed.has(recorded);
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
