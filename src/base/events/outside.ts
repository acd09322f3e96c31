import { AsyncResource } from "node:async_hooks";
import { requireCurrentNode } from "../node-version.ts";
import { type Clock, isSystemClock, realAs } from "../time/clock.ts";

// Every program that uses a store loads this file, which relies on how Node keeps async contexts.
requireCurrentNode();

/** A scope in which every `AsyncLocalStorage` is empty. */
const EMPTY = emptied(new AsyncResource("etask", { requireManualDestroy: true }));
// Jest reports every resource that is not destroyed as an open handle. The scope stays usable.
EMPTY.emitDestroy();

/**
 * Calls `action` outside of the caller's async context: every `AsyncLocalStorage` is empty in it,
 * and in everything that it starts. Work that etask starts by itself begins here, so that it never
 * sees the user or the transaction of the request or task that happened to trigger it.
 */
export function outside<Out>(action: () => Out): Out {
  return EMPTY.runInAsyncScope(action);
}

/**
 * The clock for something that outlives its callers, such as a store. Its timers fire outside of
 * every async context. A repeating timer would otherwise keep a request's context forever.
 */
export function outsideClock(clock: Clock): Clock {
  if (!isSystemClock(clock)) return clock;
  return realAs(clock, { ...clock, after: (ms, action) => outside(() => clock.after(ms, action)) });
}

/**
 * A resource captures the context in which it is created, and a server may load this module during
 * a request. Node has no API to leave all contexts, so this deletes the properties in which it
 * keeps them. On a runtime that keeps them elsewhere, the scope is that of the first import.
 */
function emptied(resource: AsyncResource): AsyncResource {
  for (const key of contextKeysOf(resource)) Reflect.deleteProperty(resource, key);
  return resource;
}

/** The properties in which Node keeps the context of a resource. Other runtimes may have none. */
export function contextKeysOf(resource: AsyncResource): symbol[] {
  const keys = Object.getOwnPropertySymbols(resource);
  // The first is that of `--no-async-context-frame`.
  return keys.filter(({ description = "" }) =>
    /^(kResourceStore|context_frame)$/.test(description),
  );
}
