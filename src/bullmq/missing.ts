/**
 * BullMQ's classes and members that the layer lacks. They exist, so that their use is refused by
 * name. The types of the classes lack the members, so the compiler refuses them first.
 */
import { logged, refusalOfMember, unsupported, unsupportedMember } from "./refusals.ts";

/** The names of missing members, separated by spaces, by how they are used. */
interface MissingMembers {
  /** Methods that return a promise. */
  readonly calls?: string;
  readonly syncCalls?: string;
  /** Properties that are promises. */
  readonly promises?: string;
  readonly values?: string;
}

/** Gives a class or its prototype members that refuse. `owner` names it in errors. */
export function refuseMembers(target: object, owner: string, members: MissingMembers): void {
  const { calls, syncCalls, promises, values } = members;
  const define = (names: string | undefined, describe: (name: string) => PropertyDescriptor) => {
    for (const name of names?.split(" ") ?? []) {
      Object.defineProperty(target, name, { ...describe(name), configurable: true });
    }
  };
  const rejecting = (name: string) => () => Promise.reject(unsupportedMember(owner, name));
  const throwing = (name: string) => () => {
    throw unsupportedMember(owner, name);
  };
  define(calls, (name) => ({ value: rejecting(name), writable: true }));
  define(syncCalls, (name) => ({ value: throwing(name), writable: true }));
  define(promises, (name) => ({ get: () => refusedPromise(owner, name), set: overriding(name) }));
  define(values, (name) => ({ get: throwing(name), set: overriding(name) }));
}

/**
 * The value of a missing property that is a promise. Merely reading it neither ends the process
 * with an unhandled rejection, nor logs the refusal. Waiting for it logs.
 */
export function refusedPromise(owner: string, name: string): Promise<never> {
  const error = refusalOfMember(owner, name);
  const promise = Promise.reject(error);
  promise.catch(() => {});
  const wait = (...handlers: Parameters<Promise<unknown>["then"]>) => {
    logged(error);
    return Promise.prototype.then.apply(promise, handlers);
  };
  // `await` would skip the `then` of a promise whose constructor is `Promise`. As own properties,
  // these two would turn off V8's fast paths for all promises.
  const prototype = Object.create(Promise.prototype, {
    constructor: { value: undefined },
    // biome-ignore lint/suspicious/noThenProperty: its call shows that somebody waits.
    then: { value: wait },
  });
  return Object.setPrototypeOf(promise, prototype);
}

/** A subclass may have a field of its own with such a name. */
function overriding(name: string) {
  return function (this: object, value: unknown): void {
    Object.defineProperty(this, name, { value, writable: true, enumerable: true });
  };
}

/** A class whose constructor throws. */
export interface MissingClass {
  new (...given: unknown[]): object;
}

/** A class that exists only so that imports resolve. */
function missingClass(name: string): MissingClass {
  return class {
    constructor() {
      throw unsupported(name);
    }
  };
}

/** Not supported: its constructor throws. */
export const FlowProducer: MissingClass = missingClass("FlowProducer");
/** Only for declarations. */
export type FlowProducer = object;
/** Not supported: its constructor throws. */
export const QueueEventsProducer: MissingClass = missingClass("QueueEventsProducer");
/** Only for declarations. */
export type QueueEventsProducer = object;
/** Not supported: its constructor throws. */
export const QueueScheduler: MissingClass = missingClass("QueueScheduler");
/** Not supported: its constructor throws. */
export const JobScheduler: MissingClass = missingClass("JobScheduler");
/** Not supported: its constructor throws. */
export const Repeat: MissingClass = missingClass("Repeat");
/** Not supported: its constructor throws. */
export const RedisConnection: MissingClass = missingClass("RedisConnection");
/** Not supported: its constructor throws. */
export const QueueKeys: MissingClass = missingClass("QueueKeys");
/** Not supported: its constructor throws. */
export const Scripts: MissingClass = missingClass("Scripts");
