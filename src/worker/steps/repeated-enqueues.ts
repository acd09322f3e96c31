/**
 * A workflow's handler is replayed from its start, so an enqueue outside of a step creates another
 * task in each replay. `testApp` and `etask worker --watch` use this class to warn of that mistake.
 *
 * It remembers each enqueue that created a task, and warns if a replay creates the same one again.
 * An enqueue is identified by its task type and its number within the call of the handler, and not
 * by its input, which may differ in a replay.
 */
import { remember } from "../../base/collections/remember.ts";
import { publish } from "../../base/events/events.ts";
import { ENQUEUE_OBSERVER, type EnqueueObserver } from "../../broker/enqueue/enqueue-observer.ts";
import { currentContext, useContexts } from "./engine/scope.ts";
import type { HandlerCall, ObservedCall } from "./test-hooks.ts";

/** Most enqueues that are remembered: of one task type in one call, and in all. */
const PER_CALL_MAX = 1_000;
const ENQUEUES_MAX = 100_000;

/** The instances that are not closed. They share the async context `ENQUEUE_OBSERVER`. */
const openInstances = new Set<RepeatedEnqueues>();

/** The enqueues of the handlers in one test, or in one worker. */
export class RepeatedEnqueues {
  /** The enqueues that have created a task, oldest first. */
  readonly #created = new Map<string, true>();
  /** The pairs of workflow type and enqueued type that have had their one warning. */
  readonly #warned = new Map<string, true>();
  /**
   * Keeps the async contexts of steps enabled until `close`. An enqueue that a step does not
   * await is confirmed after that step has ended, and must still count as inside of it.
   */
  readonly #releaseContexts = useContexts();

  constructor() {
    openInstances.add(this);
  }

  /** Calls a handler, and sees its enqueues. */
  around<Out>(call: HandlerCall, handler: () => Out): Out {
    if (!openInstances.has(this)) return handler();
    return ENQUEUE_OBSERVER.run(this.#observerOf(call), handler);
  }

  /** Wraps `observed`, the hooks around one call of a handler, so that they see its enqueues. */
  observe(call: HandlerCall, observed: ObservedCall): ObservedCall {
    return {
      around: (handler) => this.around(call, () => observed.around(handler)),
      get doesIo() {
        return observed.doesIo;
      },
      end: () => observed.end(),
    };
  }

  /** Stops observing. Idempotent. */
  close(): void {
    openInstances.delete(this);
    this.#releaseContexts();
    if (openInstances.size === 0) ENQUEUE_OBSERVER.disable();
  }

  #observerOf(call: HandlerCall): EnqueueObserver {
    const counts = new Map<string, number>();
    return (enqueued, created) => {
      // `call` is set within the function of a step, where an enqueue is fine.
      if (!openInstances.has(this) || currentContext()?.call) return;
      const count = (counts.get(enqueued) ?? 0) + 1;
      counts.set(enqueued, count);
      if (!created || count > PER_CALL_MAX) return;
      const key = JSON.stringify([call.spec.id, call.runKey, enqueued, count]);
      if (call.isReplay && this.#created.has(key)) this.#warn(call, enqueued);
      remember(this.#created, key, true, ENQUEUES_MAX);
    };
  }

  #warn({ spec: { id, name } }: HandlerCall, enqueued: string): void {
    const key = JSON.stringify([name, enqueued]);
    if (this.#warned.has(key)) return;
    remember(this.#warned, key, true, ENQUEUES_MAX);
    publish("etask:task:enqueue-repeated", { id, name, enqueued });
  }
}
