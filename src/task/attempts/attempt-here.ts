/**
 * Tells which task's handler the running code belongs to, from the async context that
 * `worker/run/unhandled-errors.ts` sets.
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { processWide } from "../../base/process/process-wide.ts";
import type { Store } from "../../store/store.ts";
import { hookAtOrAbove } from "../keys/hook-names.ts";
import type { Attempt } from "./attempt.ts";

/** What the async context of a handler holds. */
export interface HandlerHere {
  /** `undefined` in a dry replay, and for a handler that has no single attempt. */
  readonly attempt: Attempt | undefined;
  /** `undefined` in a dry replay, and once the handler has ended. */
  readonly enqueuing?: EnqueuingAttempt | undefined;
}

/** An attempt whose handler may enqueue tasks. */
export interface EnqueuingAttempt {
  /** The running code as the caller of an enqueue; `undefined` unless `store` is its own. */
  callerInto(store: Store): EnqueueCaller | undefined;
}

/** A handler, or one try of its step, that enqueues into its own store. */
export interface EnqueueCaller {
  readonly signal: AbortSignal;
  /** Whether its attempt or try has ended. */
  readonly hasEnded: boolean;
  /** Whether a nearly full store is to accept tasks of these sizes. If so, they are counted. */
  admit(sizes: readonly number[]): boolean;
}

/** The async context of handlers. */
export const handlers: AsyncLocalStorage<HandlerHere | undefined> = new AsyncLocalStorage();

/** In an isolated thread or process, which runs one task at a time: that task. */
export const isolatedTask: { id?: string } = processWide("isolated-task", () => ({}));

/** The id of the task to which the running code belongs, if that is known. It may have ended. */
export function callingTask(): string | undefined {
  return handlers.getStore()?.attempt?.id ?? isolatedTask.id;
}

/** The handler to which the running code belongs, if `store` is its own. */
export function enqueueCallerHere(store: Store): EnqueueCaller | undefined {
  return handlers.getStore()?.enqueuing?.callerInto(store);
}

/** The id of the hook to which the running code belongs, also through a child task of the hook. */
export function hookHere(): string | undefined {
  const id = callingTask();
  return id && hookAtOrAbove(id);
}
