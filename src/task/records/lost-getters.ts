/**
 * The result of a step or a task is stored without the getters of its classes. Its record lists
 * them, so that reading one is refused instead of giving `undefined`. The list has no user data.
 */

import { lostGettersOf } from "../../base/events/lost-getters.ts";
import { copyJson } from "../../base/values/json.ts";
import { LOST_CLASS, NotJsonError } from "../../base/values/payload.ts";

/** The getters that the objects of a result have lost. */
export interface LostGetterList {
  /** Their names, for each class. */
  readonly names: readonly (readonly string[])[];
  /** A digit for each object and list, in the order of the JSON: its class from 1 on, or 0. */
  readonly classes: string;
}

const RADIX = 36;
/** Most objects of one result that are listed. */
const OBJECTS_MAX = 100_000;

/** Collects the list while a result is copied. */
export class LostGetterCollector {
  readonly #names: string[][] = [];
  readonly #classes: number[] = [];

  /** Adds a class by one of its instances, and the numbers of all. */
  add(instance: object, at: readonly number[]): void {
    const names = lostGettersOf(instance);
    if (names.length === 0 || this.#names.length + 1 === RADIX) return;
    const digit = this.#names.push(names);
    for (const index of at) if (index < OBJECTS_MAX) this.#classes[index] = digit;
  }

  get list(): LostGetterList | undefined {
    if (this.#names.length === 0) return undefined;
    const classes = Array.from(this.#classes, (digit = 0) => digit.toString(RADIX)).join("");
    return { names: this.#names, classes };
  }
}

/** Gives the objects of a result getters that call `read`. They are not enumerable. */
export function withLostGetters(
  result: unknown,
  { names, classes }: LostGetterList,
  read: (name: string) => undefined,
): void {
  const accessors = names.map((each) => each.map((name) => [name, accessor(name, read)] as const));
  let count = 0;
  const visit = (value: unknown): void => {
    if (typeof value !== "object" || value === null || count === classes.length) return;
    const digit = Number.parseInt(classes.charAt(count++), RADIX);
    const ofClass = accessors[digit - 1];
    // So a further step that returns this object lists the getters too.
    if (ofClass) Object.defineProperty(value, LOST_CLASS, { value: ofClass });
    for (const [name, each] of ofClass ?? []) {
      // Every `await` looks for `then`.
      if (name !== "then" && !(name in value)) Object.defineProperty(value, name, each);
    }
    for (const member of Object.values(value)) visit(member);
  };
  visit(result);
}

/** A task's result for a caller: a copy whose lost getters throw, or itself if it has lost none. */
export function resultForCaller(result: unknown, getters: LostGetterList | undefined): unknown {
  if (!getters) return result;
  const copy = copyJson(result);
  withLostGetters(copy, getters, refuseRead);
  return copy;
}

function refuseRead(name: string): never {
  throw new NotJsonError(
    `The task's result was stored as JSON, without its getter ${name}. Read its fields instead. ` +
      `Or let the task return a plain object, such as { ${name}: value.${name} }, or give the ` +
      "class a toJSON method.",
  );
}

function accessor(name: string, read: (name: string) => undefined): PropertyDescriptor {
  return {
    configurable: true,
    get() {
      // The handler may have given the object its class back.
      const prototype = Object.getPrototypeOf(this);
      return prototype && name in prototype ? Reflect.get(prototype, name, this) : read(name);
    },
    set(value) {
      const flags = { enumerable: true, writable: true, configurable: true };
      Object.defineProperty(this, name, { value, ...flags });
    },
  };
}
