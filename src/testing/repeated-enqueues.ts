/**
 * Warns of an enqueue outside of a step that a replay repeats. An enqueue is identified by its task
 * type and its number within the call of the handler, because its input may differ in a replay.
 */
import { remember } from "../base/collections/remember.ts";
import { publish } from "../base/events/events.ts";
import { ENQUEUE_OBSERVER, type EnqueueObserver } from "../broker/enqueue/enqueue-observer.ts";
import { currentContext, useContexts } from "../worker/steps/engine/scope.ts";
import type { HandlerCall, ObservedCall } from "../worker/steps/rehearsal.ts";

/** Most enqueues that are remembered: of one task type in one call, and in the whole test. */
const PER_CALL_MAX = 1_000;
const ENQUEUES_MAX = 100_000;

const open = new Set<RepeatedEnqueues>();

/** The enqueues of the handlers in one test. */
export class RepeatedEnqueues {
  readonly #created = new Map<string, true>();
  readonly #warned = new Set<string>();
  /** An enqueue that a step does not await is confirmed after that step has ended. */
  readonly #releaseContexts = useContexts();

  constructor() {
    open.add(this);
  }

  /** Extends `observed` to the enqueues of that call. */
  observe(call: HandlerCall, observed: ObservedCall): ObservedCall {
    if (!open.has(this)) return observed;
    const observer = this.#observerOf(call);
    return {
      around: (handler) => ENQUEUE_OBSERVER.run(observer, () => observed.around(handler)),
      get doesIo() {
        return observed.doesIo;
      },
      end: () => observed.end(),
    };
  }

  /** Stops observing. Idempotent. */
  close(): void {
    open.delete(this);
    this.#releaseContexts();
    if (open.size === 0) ENQUEUE_OBSERVER.disable();
  }

  #observerOf(call: HandlerCall): EnqueueObserver {
    const counts = new Map<string, number>();
    return (enqueued, created) => {
      if (!open.has(this) || currentContext()?.call) return;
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
    this.#warned.add(key);
    publish("etask:task:enqueue-repeated", { id, name, enqueued });
  }
}
