/**
 * Schedules, limits and task types are defined in code and also stored, and after a rollback the
 * store still has the newer definitions. Each worker or Beat has a `DeclarationCheck` that mends
 * this, at its start and then each minute.
 *
 * It compares the digests of its own definitions with the stored ones. If one differs, it reads
 * what the other live processes declare, and stores its own definition again ("restores" it) if
 * `rule.ts` allows that. Otherwise it reports the difference once, and again when it ends.
 *
 * While code and store agree, its only write is to set a definition's flag `ran`, once. The flag
 * tells a rollback from a deploy that has yet to reach the workers (rule 4).
 */

import { pause, type Runtime } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { within } from "../../base/async/within.ts";
import { publish } from "../../base/events/events.ts";
import type { Store } from "../../store/store.ts";
import type {
  Declaration,
  Declarations,
  DeclaredHistory,
} from "../../task/records/declarations.ts";
import { type DifferenceText, differenceText } from "./difference-text.ts";
import { readDeclarers } from "./live-declarers.ts";
import {
  type Difference,
  declarationOf,
  isStored,
  type OwnDefinition,
  reasonNotToRestore,
} from "./rule.ts";

const CHECK_EVERY_MS = 60_000;

/** A definition in the code, and its record as it has just been read. */
export interface Comparison extends OwnDefinition {
  readonly key: string;
  /** The record's digests. `undefined` if the record is gone; no check creates it again. */
  readonly stored: DeclaredHistory | undefined;
  /** Set if an operator has changed or removed the record by hand. */
  readonly operatorChange?: Difference | undefined;
  /** Stores the code's definition, if the record's history is still the `expected` one. */
  restore(expected: DeclaredHistory): Promise<void>;
  /** Sets the flag `ran`, on the same condition. Absent if nothing depends on that flag. */
  readonly setRanFlag?: ((expected: DeclaredHistory) => Promise<void>) | undefined;
  /** Publishes that code and store differ. Absent if such a difference is not reported. */
  report?(text: DifferenceText): void;
}

/** Reads the records of some of the code's definitions. */
export type Compare = () => Promise<readonly Comparison[]>;

/** The checks of one worker or Beat. */
export class DeclarationCheck {
  /** The digests that this process publishes for other processes to read. They never change. */
  readonly declares: Declarations;
  readonly #store: Store;
  readonly #runtime: Runtime;
  readonly #compare: Compare;
  /** What was read at the start, until the first check has used it. */
  #atStart: readonly Comparison[] | undefined;
  /** The last reported difference, by the key of its record. */
  readonly #reported = new Map<string, Difference["is"]>();

  constructor(store: Store, runtime: Runtime, compare: Compare, atStart: readonly Comparison[]) {
    this.#store = store;
    this.#runtime = runtime;
    this.#compare = compare;
    this.#atStart = atStart;
    this.declares = Object.fromEntries(
      atStart.map((each) => [each.key, declarationOf(each, each.stored)]),
    );
  }

  /**
   * Makes the check at the start, once. Call it when {@link declares} is published, so that of two
   * processes that start together, at least one sees the other. Never rejects.
   */
  async checkAtStart(signal: AbortSignal): Promise<void> {
    const atStart = this.#atStart;
    this.#atStart = undefined;
    if (atStart) await this.#runCheck(async () => atStart, signal);
  }

  /** Checks each minute until `signal` aborts. Never rejects. */
  async checkPeriodically(signal: AbortSignal): Promise<void> {
    await pause(this.#runtime, CHECK_EVERY_MS, signal);
    while (!signal.aborted) {
      const paused = pause(this.#runtime, CHECK_EVERY_MS, signal);
      await this.#runCheck(this.#compare, signal);
      await paused;
    }
  }

  /** Runs one check and reports its errors. Returns early on abort: a check is safe to abandon. */
  async #runCheck(compare: Compare, signal: AbortSignal): Promise<void> {
    const checked = this.#check(compare, signal).catch((error) => reportFailure(error, signal));
    await within(checked, { signals: [signal] });
  }

  async #check(compare: Compare, signal: AbortSignal): Promise<void> {
    const differing: [Comparison, Declaration, DeclaredHistory][] = [];
    const compared = await compare();
    for (const comparison of compared) {
      const { key, stored, operatorChange } = comparison;
      const ours = this.declares[key];
      if (ours && stored && !isStored(ours, stored)) differing.push([comparison, ours, stored]);
      else this.#reportChange(comparison, operatorChange);
    }
    await this.#setRanFlags(compared, signal);
    if (differing.length === 0) return;
    const declarers = await readDeclarers(this.#store);
    const restored = new Set<string>();
    for (const [comparison, ours, stored] of differing) {
      if (signal.aborted) return;
      const difference = reasonNotToRestore(ours, stored, declarers.get(comparison.key) ?? []);
      if (difference) this.#reportChange(comparison, difference);
      else if (await tryRestore(comparison, stored, signal)) restored.add(comparison.key);
    }
    if (restored.size > 0) await this.#reportRestored(restored, signal);
  }

  async #setRanFlags(compared: readonly Comparison[], signal: AbortSignal): Promise<void> {
    await mapConcurrent(compared, async ({ hash, stored, setRanFlag }) => {
      if (signal.aborted || stored?.hash !== hash || stored.ran) return;
      await setRanFlag?.(stored).catch((error) => reportFailure(error, signal));
    });
  }

  /** Reads the records again, and reports the end of the difference for those now stored. */
  async #reportRestored(keys: ReadonlySet<string>, signal: AbortSignal): Promise<void> {
    const compared = await this.#compare();
    await this.#setRanFlags(compared, signal);
    for (const comparison of compared) {
      const { key, stored, hash, operatorChange, report } = comparison;
      if (!keys.has(key) || stored?.hash !== hash) continue;
      if (operatorChange) this.#reportChange(comparison, operatorChange);
      // Even if no check has reported the difference, the app warned of it when it opened.
      else if (report) this.#reportAgreement(key);
    }
  }

  /** Reports a difference, or without one the end of the last. Repeats are not reported. */
  #reportChange({ key, report }: Comparison, difference: Difference | undefined): void {
    if (!report || this.#reported.get(key) === difference?.is) return;
    if (difference) {
      this.#reported.set(key, difference.is);
      report(differenceText(difference));
    } else this.#reportAgreement(key);
  }

  #reportAgreement(key: string): void {
    this.#reported.delete(key);
    publish("etask:definition:agreed", { definition: key });
  }
}

/** Returns false after an error, so that one failure does not stop the other writes. */
async function tryRestore(comparison: Comparison, stored: DeclaredHistory, signal: AbortSignal) {
  try {
    await comparison.restore(stored);
    return true;
  } catch (error) {
    reportFailure(error, signal);
    return false;
  }
}

/**
 * Reads the records of a starting worker or Beat; `undefined` if it declares nothing.
 *
 * @throws StoreError
 */
export async function openDeclarationCheck(
  store: Store,
  runtime: Runtime,
  comparers: readonly Compare[],
): Promise<DeclarationCheck | undefined> {
  if (comparers.length === 0) return undefined;
  const compare = async () =>
    (await Promise.all(comparers.map((compareSome) => compareSome()))).flat();
  return new DeclarationCheck(store, runtime, compare, await compare());
}

/** Reports a failure of work on definitions that no caller depends on. */
export function reportDeclarationFailure(error: unknown): void {
  publish("etask:loop:failed", { loop: "declarations", error });
}

function reportFailure(error: unknown, signal: AbortSignal): void {
  if (!signal.aborted) reportDeclarationFailure(error);
}
