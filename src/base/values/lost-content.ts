/**
 * Decides whether a class instance in a task's result can be stored as JSON. An ORM entity can,
 * because its data is in public fields. A `Map` or a `Response` cannot: JSON would silently store
 * `{}`, so `payload.ts` refuses it. Known built-in types are recognized directly; for other
 * classes, heuristics look for signs of state that JSON cannot see.
 */

import { types } from "node:util";
import { isError } from "./thrown.ts";

/**
 * Whether `JSON.stringify` would lose what an instance of a class stands for. It keeps the public
 * fields of an entity or of a query's result, but nothing of a `Map` or a `Response`.
 */
export function losesContent(instance: object): boolean {
  if (isOpaque(instance) || isPending(instance)) return true;
  const isTagged = Symbol.toStringTag in instance;
  if (!Object.values(instance).some(isData)) {
    // JSON would store `{}`. That is right only for an instance that really is empty, such as a
    // zero interval of the package `pg`, and shows no sign of hidden content.
    const hasMembers = Reflect.ownKeys(instance).some((key) => hasValueOrGetter(instance, key));
    return isTagged || hasMembers || hidesState(instance);
  }
  // The public fields of a collection, or of a polyfill of `Response`, only describe its content.
  return (isTagged || Symbol.iterator in instance) && hidesState(instance);
}

/** Built-in types, also with fields of a subclass, whose content is not in enumerable fields. */
function isOpaque(value: object): boolean {
  return (
    types.isMap(value) ||
    types.isSet(value) ||
    types.isRegExp(value) ||
    types.isBoxedPrimitive(value) ||
    ArrayBuffer.isView(value) ||
    isError(value)
  );
}

/** A promise, a query that has not run, a cursor or a stream: its content is yet to come. */
function isPending(value: object): boolean {
  const isStream = hasMethod(value, "pipe") && hasMethod(value, "on");
  return isStream || isThenable(value) || Symbol.asyncIterator in value;
}

/** Whether `await` would wait for it. */
export function isThenable(value: object): boolean {
  return hasMethod(value, "then");
}

function hasMethod(value: object, name: string): boolean {
  return typeof Reflect.get(value, name) === "function";
}

function isData(value: unknown): boolean {
  return value !== undefined && typeof value !== "function" && typeof value !== "symbol";
}

function hasValueOrGetter(instance: object, key: PropertyKey): boolean {
  const { value, get } = Object.getOwnPropertyDescriptor(instance, key) ?? {};
  return value !== undefined || get !== undefined;
}

/** Whether its class or a base class has getters or private members. */
function hidesState(instance: object): boolean {
  const prototype: object | null = Object.getPrototypeOf(instance);
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return false;
  const members = Object.values(Object.getOwnPropertyDescriptors(prototype));
  // Only the source of a class shows its private members.
  const hasPrivate = /\bthis\.#/.test(String(prototype.constructor));
  return hasPrivate || members.some(({ get }) => get !== undefined) || hidesState(prototype);
}
