/**
 * Implements the option `formerly`, with which a deploy renames a step without running it again.
 * With `ctx.step("pay", pay, { formerly: ["charge"] })`, a workflow that has recorded "charge" goes
 * on using that name, and a new workflow uses "pay".
 *
 * This file only chooses the name under which the step is requested. The step's key, ids and
 * records then follow from that name as for any step, so nothing else is stored.
 */

import { InvalidOptionsError } from "../../../base/errors.ts";
import { shown } from "../../../base/values/options.ts";
import type { StepMisusedError } from "../../../task/define/steps.ts";
import { generationOf } from "../../../task/records/current.ts";
import { attachedKey, ownKey } from "../../../task/steps/forgotten-steps.ts";
import { isStepName, NAME_LENGTH_MAX } from "../../../task/steps/step-names.ts";
import { racesIn, type StoredStep } from "../../../task/steps/step-record.ts";
import { nameTaken, renamedInLoop, type StepName, type StepType, typeMismatch } from "./misuse.ts";
import type { Engine, Renaming } from "./step.ts";

/** Most former names of one step. */
const FORMER_NAMES_MAX = 10;

/** The names of a step, its present one first. */
type Names = readonly [StepName, ...StepName[]];

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless `list` has other names for a step. */
export function requireFormerNames(name: string, list: unknown): readonly string[] {
  const refused = (wanted: string, got: string) =>
    new InvalidOptionsError(`Step ${name}: formerly ${wanted}; got ${got}.`);
  if (!Array.isArray(list)) {
    throw refused('must be a list of names, as in ["charge"]', shown(list));
  }
  if (list.length > FORMER_NAMES_MAX) {
    throw refused(`can have at most ${FORMER_NAMES_MAX} names`, `${list.length}`);
  }
  for (const [index, former] of list.entries()) {
    if (!isStepName(former)) {
      throw refused(`must list strings of 1 to ${NAME_LENGTH_MAX} characters`, shown(former));
    }
    if (former === name) throw refused("must not list the step's own name", shown(former));
    if (list.indexOf(former) < index) throw refused("must list a name only once", shown(former));
  }
  return list;
}

/** The steps with former names that one call of a handler has requested. */
export class FormerNames {
  readonly #engine: Engine;
  /** Maps the key of each present or former name to the present name of the step that has it. */
  readonly #presentNameByKey = new Map<string, string>();
  /** The losers of races, whether stopped or `spared`. A loser may have no record of its own. */
  readonly #raceLosers: ReadonlySet<string>;
  /** The failed steps to which the handler has responded: a later step `handles` them. */
  readonly #handledFailures: ReadonlySet<string>;

  constructor(engine: Engine) {
    const { records } = engine.history;
    this.#engine = engine;
    const losers = racesIn(records).flatMap(({ lost, spared = [] }) => [...lost, ...spared]);
    const handled = [...records.values()].flatMap(({ record }) => record.handles ?? []);
    this.#raceLosers = new Set(losers);
    this.#handledFailures = new Set(handled);
  }

  /** Chooses a name that this workflow has used for the step, or else the present one. */
  choose(names: Names, type: StepType): { chosen: StepName; renaming: Renaming } {
    const used = names.filter(
      ({ key }) => this.#recordOf(key) || this.#raceLosers.has(key) || this.#forgottenIn(key) > 0,
    );
    const chosen = this.#chooseAmong(used, type) ?? names[0];
    const keysOf = (list: readonly StepName[]) => list.map(({ key }) => key);
    const others = used.filter((each) => each !== chosen && this.#recordOf(each.key));
    const renaming = { others: keysOf(others), all: keysOf(names) };
    return { chosen, renaming };
  }

  /** Returns an error if another step of this call has one of these names, present or former. */
  collision(names: Names): StepMisusedError | undefined {
    for (const { name, key } of names) {
      const other = this.#presentNameByKey.get(key) ?? this.#engine.steps.get(key)?.name;
      if (other === names[0].name && names.length > 1) return renamedInLoop(other);
      if (other !== undefined) return nameTaken(name, other, names[0].name);
    }
    return undefined;
  }

  /** Reserves the names of a requested step. */
  claim(names: Names): void {
    for (const { key } of names) this.#presentNameByKey.set(key, names[0].name);
  }

  /** Whether this key has a record, and is a name of a requested step. */
  isRecordedName(key: string): boolean {
    return this.#presentNameByKey.has(key) && this.#recordOf(key) !== undefined;
  }

  /**
   * Chooses among the names that the workflow has used. There are several only if a deploy without
   * `formerly` has run the step again under its new name.
   */
  #chooseAmong(used: readonly StepName[], type: StepType): StepName | undefined {
    // The caller must get to refuse a record of another type, so that no undo gets its result.
    const ofOtherType = used.find((each) => {
      const stored = this.#engine.history.records.get(each.key);
      return stored && typeMismatch(each, stored, type);
    });
    if (ofOtherType) return ofOtherType;
    const candidates = this.#withoutOutdated(used);
    const withWork = candidates.find(({ key }) => this.#mustNotRunAgain(key));
    return withWork ?? candidates.find(({ key }) => this.#recordOf(key)) ?? candidates[0];
  }

  /**
   * Say "charge" has a result, and a manual retry has since forgotten "pay" so that it runs again.
   * Then "charge" is outdated: the step must not take that older result.
   */
  #withoutOutdated(used: readonly StepName[]): StepName[] {
    const lastForgottenIn = Math.max(...used.map(({ key }) => this.#forgottenIn(key)));
    return used.filter(({ key }) => {
      const recordedIn = generationOf(this.#recordOf(key)?.record);
      return Math.max(recordedIn, this.#forgottenIn(key)) >= lastForgottenIn;
    });
  }

  /** The record of a step, or else of its undo, which is all that an interrupted step has. */
  #recordOf(key: string): StoredStep | undefined {
    const { records } = this.#engine.history;
    return records.get(key) ?? records.get(attachedKey(key, "undo"));
  }

  /** The generation of the last manual retry that discarded the step's record; 0 if none did. */
  #forgottenIn(key: string): number {
    const { forgot = {} } = this.#engine.host.spec;
    return (Object.hasOwn(forgot, ownKey(key)) && forgot[ownKey(key)]) || 0;
  }

  /** Whether it has succeeded, has open tasks, or has a failure that the handler responded to. */
  #mustNotRunAgain(key: string): boolean {
    const { history, journal } = this.#engine;
    const record = history.records.get(key)?.record;
    if (!record) return false;
    const task = journal.tasks.get(key);
    // A child has a `first` end if it has failed and its undos were retried since.
    const hasFailed = record.error || task?.failed || task?.first;
    if (hasFailed) return this.#handledFailures.has(key);
    return record.kind !== "function" || record.done === 1;
  }
}
