import { AsyncResource } from "node:async_hooks";
import { contextKeysOf } from "./outside.ts";

/**
 * The async context in which this object was created, for work that is done later on behalf of a
 * caller. Keep it only while that caller waits, because it retains the caller's request.
 */
export class CallerContext {
  readonly #scope = new AsyncResource("etask");

  /** Whether an `AsyncLocalStorage` is known to have a value in it. */
  get hasValues(): boolean {
    const values = contextKeysOf(this.#scope).flatMap((key) => {
      const kept: unknown = Reflect.get(this.#scope, key);
      // In a frame, one map has all values. A finished `run` leaves `undefined` in it.
      const isFrame = key.description === "context_frame" && kept !== undefined;
      return isFrame ? [...(kept as Map<unknown, unknown>).values()] : [kept];
    });
    return values.some((value) => value !== undefined);
  }

  run<Out>(action: () => Out): Out {
    return this.#scope.runInAsyncScope(action);
  }
}

/** Somebody who waits for work that is shared with others. */
export interface WaitingCaller {
  readonly context: CallerContext | undefined;
}

/**
 * Calls `action` in the context of the first caller who has values in it. That skips etask's own
 * background work, which has none. If no caller has kept a context, the current one stays.
 */
export function onBehalfOf<Out>(callers: readonly WaitingCaller[], action: () => Out): Out {
  const context = (callers.find((each) => each.context?.hasValues) ?? callers[0])?.context;
  return context ? context.run(action) : action();
}
