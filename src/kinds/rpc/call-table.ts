/**
 * The calls that an agent has, and what it remembers of earlier ones: the highest fence of each
 * recent task, and the newest ended calls, for attempts that ask again because the result was lost.
 */
import { createDeferred, type Deferred } from "../../base/async/deferred.ts";
import { remember } from "../../base/collections/remember.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { ServedCall } from "./served-call.ts";

/** Bounds of what is remembered. */
const TASKS_MAX = 10_000;
const BYTES_MAX = 33_554_432;

/** The calls of one agent. */
export class CallTable {
  /** The calls that occupy a slot or wait for one, the oldest first. */
  open: readonly ServedCall[] = [];
  readonly #clock: Clock;
  readonly #keepMs: number;
  readonly #fences = new Map<string, number>();
  readonly #ended = new Map<string, { call: ServedCall; bytes: number; at: number }>();
  #bytes = 0;
  readonly #awaited = new WeakMap<ServedCall, Deferred<true>>();

  constructor(clock: Clock, keepMs: number) {
    this.#clock = clock;
    this.#keepMs = keepMs;
  }

  /** The open calls of a task: at most one with a slot, and one that waits for it. */
  of(task: string): ServedCall[] {
    return this.open.filter(({ request }) => request.task === task);
  }

  /** The last call of a task, whether it is open or has ended. */
  newest(task: string): ServedCall | undefined {
    return this.of(task).at(-1) ?? this.#ended.get(task)?.call;
  }

  /** The highest fence of a task; 0 if it is not remembered. */
  highestFence(task: string): number {
    const newest = this.newest(task);
    const own = newest && !newest.predatesLoss ? newest.request.fence : 0;
    return Math.max(this.#fences.get(task) ?? 0, own);
  }

  /**
   * Forgets the fences, which a store that has lost writes may issue again. Returns all calls: the
   * open ones, and then the newest first.
   */
  noteLoss(): ServedCall[] {
    this.#fences.clear();
    const ended = Array.from(this.#ended.values(), ({ call }) => call).reverse();
    const calls = [...this.open, ...ended];
    for (const call of calls) call.predatesLoss = true;
    return calls;
  }

  /** Notes the fence of the current attempt. */
  noteFence(task: string, fence: number): void {
    remember(this.#fences, task, fence, TASKS_MAX);
  }

  add(call: ServedCall): void {
    const { task, fence } = call.request;
    this.noteFence(task, fence);
    this.#forget(task);
    this.open = [...this.open, call];
  }

  /** Frees the slot of a call. Its outcome is kept for `keepMs`, if another attempt may want it. */
  remove(call: ServedCall): void {
    this.open = this.open.filter((each) => each !== call);
    this.#awaited.get(call)?.resolve(true);
    const { bytes, isKept, signal, request } = call;
    if (!isKept || bytes === undefined || signal.aborted) return;
    const at = this.#clock.monotonic();
    this.#forget(request.task);
    this.#ended.set(request.task, { call, bytes, at });
    this.#bytes += bytes;
    for (const [oldest, kept] of this.#ended) {
      const fits = this.#ended.size <= TASKS_MAX && this.#bytes <= BYTES_MAX;
      if (fits && kept.at + this.#keepMs > at) return;
      this.#forget(oldest);
    }
  }

  /** Resolves when an open call has freed its slot. */
  untilRemoved(call: ServedCall): Promise<true> {
    const removed = this.#awaited.get(call) ?? createDeferred<true>();
    this.#awaited.set(call, removed);
    return removed.promise;
  }

  #forget(task: string): void {
    this.#bytes -= this.#ended.get(task)?.bytes ?? 0;
    this.#ended.delete(task);
  }
}
