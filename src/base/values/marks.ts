/**
 * Marks are settings that a layer on top of etask gives to all tasks of a type. They are no
 * options, so no call sets them. Specs store them, because their readers may lack the definition.
 * A layer can also mark the key function of a limit, and an error.
 */

/** The marks; `task/records/spec-record.ts` says what they mean. */
export interface Marks {
  readonly labelField?: string;
  readonly ownWorker?: 1;
  readonly thirdParty?: 1;
}

/** Registered, so that all copies of etask in a process agree on it. */
const MARKS = Symbol.for("etask.marks");

/** Gives marks to a definition or declaration, and returns it. */
export function withMarks<Task extends object>(task: Task, marks: Marks): Task {
  return Object.assign(task, { [MARKS]: marks });
}

/** The marks of a definition, if it has any. */
export function marksOf(task: object): Marks | undefined {
  return (task as { readonly [MARKS]?: Marks })[MARKS];
}

/** A limit's key function has this property if it returns only that one key, or none. */
export const SOLE_KEY: unique symbol = Symbol.for("etask.sole-key");

/** True in a limit's key function if the layer stores that limit itself, once it is needed. */
export const STORED_ON_DEMAND: unique symbol = Symbol.for("etask.stored-on-demand");

/** True in a final error if a layer, which counts attempts itself, has none left. */
export const LAST_ATTEMPT: unique symbol = Symbol.for("etask.last-attempt");
