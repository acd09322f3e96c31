/**
 * Implements the option `formerly`, with which a deploy renames a step without running it again
 * (rule 18). With `ctx.step("pay", pay, { formerly: ["charge"] })`, a workflow that has recorded
 * "charge" goes on using that name, and a new workflow uses "pay".
 *
 * This file only chooses the name under which the step is requested. The step's key (its name in
 * the store), ids and records then follow from that name as for any step, so nothing else is
 * stored.
 *
 * A task's "generation" is 1 plus the number of its manual retries. A retry may "forget" a step,
 * which discards its record so that the step runs again. The numbered rules are in
 * `worker/steps/engine/README.md`.
 */

import { InvalidOptionsError } from "../../../base/errors.ts";
import { shown } from "../../../base/values/options.ts";
import type { StepMisusedError } from "../../../task/define/steps.ts";
import { generationOf } from "../../../task/records/current.ts";
import { attachedKey, ownKey } from "../../../task/steps/forgotten-steps.ts";
import { isStepName, NAME_LENGTH_MAX } from "../../../task/steps/step-names.ts";
import { racesIn, type StoredStep } from "../../../task/steps/step-record.ts";
import { changed, nameTaken, type StepName, type StepNature } from "./misuse.ts";
import type { Engine, Renaming } from "./step.ts";

/** Most former names of one step. */
const FORMER_NAMES_MAX = 10;

/** The names of a step, its present one first. */
type Names = readonly [StepName, ...StepName[]];

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `given` lists other names for a step. */
export function requireFormerNames(name: string, given: unknown): readonly string[] {
  const refused = (wanted: string, got: string) =>
    new InvalidOptionsError(`Step ${name}: formerly ${wanted}; got ${got}.`);
  if (!Array.isArray(given)) {
    throw refused('must be a list of names, as in ["charge"]', shown(given));
  }
  if (given.length > FORMER_NAMES_MAX) {
    throw refused(`can have at most ${FORMER_NAMES_MAX} names`, `${given.length}`);
  }
  for (const [index, former] of given.entries()) {
    if (!isStepName(former)) {
      throw refused(`must list strings of 1 to ${NAME_LENGTH_MAX} characters`, shown(former));
    }
    if (former === name) throw refused("must not list the step's own name", shown(former));
    if (given.indexOf(former) < index) throw refused("must list a name only once", shown(former));
  }
  return given;
}

/** The steps with former names that one call of a handler has requested. */
export class FormerNames {
  readonly #flow: Engine;
  /** Maps the key of each present or former name to the present name of the step that has it. */
  readonly #presentNameByKey = new Map<string, string>();
  /** The keys that a race has recorded as losers. A loser may have no record of its own. */
  readonly #raceLosers: ReadonlySet<string>;
  /** The keys of the failed steps to which the handler has responded with another step. */
  readonly #handledFailures: ReadonlySet<string>;

  constructor(flow: Engine) {
    const { records } = flow.history;
    this.#flow = flow;
    this.#raceLosers = new Set(
      racesIn(records).flatMap(({ lost, spared = [] }) => [...lost, ...spared]),
    );
    this.#handledFailures = new Set(
      [...records.values()].flatMap(({ record }) => record.handles ?? []),
    );
  }

  /**
   * Chooses the name under which a step is requested: one that this workflow has used, or else the
   * present one. `nature` is the step's kind, with the name of its task or signal.
   */
  choose(names: Names, nature: StepNature): { chosen: StepName; renaming: Renaming } {
    const used = names.filter(({ key }) => this.#wasUsed(key));
    const chosen = this.#chooseAmong(used, nature) ?? names[0];
    const keysOf = (list: readonly StepName[]) => list.map(({ key }) => key);
    const others = used.filter((each) => each !== chosen && this.#recordOf(each.key));
    const renaming = { name: names[0].name, others: keysOf(others), all: keysOf(names) };
    return { chosen, renaming };
  }

  /** Returns an error if another step of this call has one of these names, present or former. */
  collision(names: Names): StepMisusedError | undefined {
    for (const { name, key } of names) {
      const other = this.#presentNameByKey.get(key) ?? this.#flow.steps.get(key)?.name;
      if (other !== undefined) return nameTaken(name, other, names[0].name);
    }
    return undefined;
  }

  /** Reserves the names of a step that was accepted. */
  claim(names: Names): void {
    for (const { key } of names) this.#presentNameByKey.set(key, names[0].name);
  }

  /** Whether this key has a record, and is a name of a requested step. */
  covers(key: string): boolean {
    return this.#presentNameByKey.has(key) && this.#recordOf(key) !== undefined;
  }

  /**
   * Chooses among the names that the workflow has used. Usually there is at most one. There are
   * several only if a deploy of the user's code without `formerly` has run the step again under its
   * new name.
   */
  #chooseAmong(used: readonly StepName[], nature: StepNature): StepName | undefined {
    const { records } = this.#flow.history;
    // A name whose record is of another kind of step goes first. The caller then refuses the step,
    // so that no undo gets the result of another kind of step.
    const mismatch = used.find((each) => {
      const stored = records.get(each.key);
      return stored && changed(each, stored, nature);
    });
    // A step that a manual retry repeats must not take an older result from its other name.
    const repeatedIn = Math.max(...used.map(({ key }) => this.#forgottenIn(key)));
    const current = used.filter(({ key }) => {
      const recordedIn = generationOf(this.#recordOf(key)?.record);
      return Math.max(recordedIn, this.#forgottenIn(key)) >= repeatedIn;
    });
    const lasting = current.find(({ key }) => this.#hasLastingResult(key));
    return mismatch ?? lasting ?? current.find(({ key }) => this.#recordOf(key)) ?? current[0];
  }

  #wasUsed(key: string): boolean {
    return (
      this.#recordOf(key) !== undefined || this.#raceLosers.has(key) || this.#forgottenIn(key) > 0
    );
  }

  /**
   * The record of a step, or else that of its undo, which is all that an interrupted function has.
   */
  #recordOf(key: string): StoredStep | undefined {
    const { records } = this.#flow.history;
    return records.get(key) ?? records.get(attachedKey(key, "undo"));
  }

  /** The generation in which a manual retry has last forgotten a step; 0 if none has. */
  #forgottenIn(key: string): number {
    const { forgot = {} } = this.#flow.host.spec;
    return (Object.hasOwn(forgot, ownKey(key)) && forgot[ownKey(key)]) || 0;
  }

  /**
   * Whether a step must not run again: it has succeeded, its tasks are still running, or the
   * handler has responded to its failure.
   */
  #hasLastingResult(key: string): boolean {
    const { history, journal } = this.#flow;
    const record = history.records.get(key)?.record;
    if (!record) return false;
    const task = journal.tasks.get(key);
    if (record.error || task?.failed || task?.first) return this.#handledFailures.has(key);
    return record.kind !== "function" || record.done === 1;
  }
}
