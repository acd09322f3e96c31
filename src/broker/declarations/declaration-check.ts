/**
 * Keeps the definitions in the store in line with those in the code. Schedules, limits and task
 * types are declared in code and also stored, and during a deploy the two can differ.
 *
 * Each worker or Beat has one `DeclarationCheck`, which compares its own definitions with the
 * stored ones by their digests (`hash`), at its start and then each minute. If one differs, the
 * check reads what the other live processes declare, and asks `obstacleToReturn` whether it may
 * store its own definition ("restore" it). If there is an obstacle, such as a process that
 * disagrees, the difference is reported once, and again when it ends.
 *
 * While code and store agree, a check reads only the declared records. Its only write is to set a
 * definition's flag `ran`, once, which records that a worker or Beat has run with it.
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
  obstacleToReturn,
} from "./rule.ts";

const CHECK_EVERY_MS = 60_000;

/** A definition in the code, and its record as it has just been read. */
export interface Comparison extends OwnDefinition {
  readonly key: string;
  /**
   * The digests of the stored definition and its predecessors. `undefined` if the record is gone;
   * no check creates it again.
   */
  readonly stored: DeclaredHistory | undefined;
  /** Set if an operator has changed or removed the record by hand. */
  readonly byOperator?: Difference | undefined;
  /** Stores the code's definition, unless the record has changed from `judged` meanwhile. */
  restore(judged: DeclaredHistory): Promise<void>;
  /** Sets the flag `ran`, on the same condition. Absent if nothing depends on that flag. */
  readonly markRun?: ((judged: DeclaredHistory) => Promise<void>) | undefined;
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
  /** The last reported obstacle of each record that differs. */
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
  async first(signal: AbortSignal): Promise<void> {
    const atStart = this.#atStart;
    this.#atStart = undefined;
    if (atStart) await this.#runCheck(async () => atStart, signal);
  }

  /** Checks each minute until `signal` aborts. Never rejects. */
  async repeat(signal: AbortSignal): Promise<void> {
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
    for (const each of compared) {
      const { key, stored, byOperator } = each;
      const own = this.declares[key];
      if (own && stored && !isStored(own, stored)) differing.push([each, own, stored]);
      else this.#reportChange(each, byOperator);
    }
    await this.#markRun(compared, signal);
    if (differing.length === 0) return;
    const live = await readDeclarers(this.#store);
    const restored = new Set<string>();
    for (const [each, own, stored] of differing) {
      if (signal.aborted) return;
      const obstacle = obstacleToReturn(own, stored, live.get(each.key) ?? []);
      if (obstacle) this.#reportChange(each, obstacle);
      else if (await this.#restore(each, stored, signal)) restored.add(each.key);
    }
    if (restored.size > 0) await this.#reportRestored(restored, signal);
  }

  async #markRun(compared: readonly Comparison[], signal: AbortSignal): Promise<void> {
    await mapConcurrent(compared, async ({ hash, stored, markRun }) => {
      if (signal.aborted || stored?.hash !== hash || stored.ran) return;
      await markRun?.(stored).catch((error) => reportFailure(error, signal));
    });
  }

  /** Returns whether the write went without an error, so that one failure does not stop others. */
  async #restore(each: Comparison, stored: DeclaredHistory, signal: AbortSignal): Promise<boolean> {
    try {
      await each.restore(stored);
      return true;
    } catch (error) {
      reportFailure(error, signal);
      return false;
    }
  }

  /** Reads the records again, and reports the end of the difference for those now stored. */
  async #reportRestored(keys: ReadonlySet<string>, signal: AbortSignal): Promise<void> {
    const compared = await this.#compare();
    await this.#markRun(compared, signal);
    for (const each of compared) {
      const { key, stored, hash, byOperator } = each;
      if (!keys.has(key) || stored?.hash !== hash) continue;
      // The app warned of this difference when it opened, so its end must be reported.
      if (!this.#reported.has(key)) this.#reported.set(key, "earlier");
      this.#reportChange(each, byOperator);
    }
  }

  /** Reports a new obstacle, or without one the end of a difference. Repeats are not reported. */
  #reportChange({ key, report }: Comparison, obstacle: Difference | undefined): void {
    if (!report || this.#reported.get(key) === obstacle?.is) return;
    if (obstacle) {
      this.#reported.set(key, obstacle.is);
      report(differenceText(obstacle));
    } else {
      this.#reported.delete(key);
      publish("etask:definition:agreed", { definition: key });
    }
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
