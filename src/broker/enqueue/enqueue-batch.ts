/**
 * Enqueues one batch of a bulk enqueue, and tracks what became of each task. After a failure,
 * `send` can be called again, and sends only the tasks that are not confirmed yet.
 *
 * Most tasks are sent together, each as one part of a bulk commit. A part is refused if its id or
 * its claim (the key of `unique`, `throttle` or `debounce`) is taken. The call then joins the
 * existing task. Tasks for which that needs more work are sent one by one afterwards, and so are
 * all but the first with each claim, and those with an idempotency record. An id that occurs twice
 * in the batch is sent once.
 */

import { KeyedMutex } from "../../base/async/keyed-mutex.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { InvalidOptionsError } from "../../base/errors.ts";
import { PayloadTooLargeError } from "../../base/values/payload.ts";
import { commitBulk } from "../../coordination/commit-bulk.ts";
import type { BoundedStore } from "../../store/bounded-store.ts";
import type { Part } from "../../store/part.ts";
import type { PartResult } from "../../store/store.ts";
import { StoreError } from "../../store/store-errors.ts";
import { DecodeFailedError } from "../../task/codec/codec.ts";
import { claimOf } from "../../task/define/claim.ts";
import type { MissingTask } from "../../task/define/enqueuer.ts";
import type { WaitOptions } from "../../task/define/handle.ts";
import { warnOfOtherInput } from "../../task/enqueue/call-warnings.ts";
import { mayRefuseJoin, TaskCancellingError } from "../../task/enqueue/cancelling.ts";
import { requireNoClash, tagMismatchById } from "../../task/enqueue/join-check.ts";
import { hasGivenId } from "../../task/records/position.ts";
import { TagMismatchError } from "../../task/tags.ts";
import {
  EnqueuedTally,
  type EnqueueExtras,
  type EnqueueReceipt,
  enqueuePart,
  ownResult,
  receiptOf,
} from "./enqueue.ts";
import type { EncodedSpec } from "./spec.ts";

/** After these errors, the task has certainly not been stored. */
const REFUSALS = [
  TaskCancellingError,
  TagMismatchError,
  InvalidOptionsError,
  PayloadTooLargeError,
  DecodeFailedError,
];

/** What the producer supplies to send a batch. */
export interface EnqueueBatchDeps {
  readonly store: BoundedStore;
  /** Enqueues one task, whatever its claim. */
  readonly enqueueOne: (encoded: EncodedSpec, ...via: Parameters<Send>) => Promise<EnqueueReceipt>;
  /**
   * Calls `send` after earlier calls for these tasks, made in SQL transactions, took effect. For a
   * handler, it calls `send` again during an outage.
   */
  readonly deliver: (specs: readonly EncodedSpec[], send: Send) => Promise<void>;
}

/** Writes tasks to this view of the store. */
export type Send<T = void> = (store: BoundedStore, extras: EnqueueExtras) => Promise<T>;

/** Calls `act` with a store whose calls are bounded by `wait`. */
export type WithBoundedStore = <T>(
  wait: WaitOptions | undefined,
  act: (deps: EnqueueBatchDeps) => Promise<T>,
) => Promise<T>;

/** Why some tasks were not confirmed. */
export type EnqueueFailure = { readonly error: unknown } | undefined;

/** A list of tasks to enqueue, with the outcome of each. */
export class EnqueueBatch {
  readonly #specs: readonly EncodedSpec[];
  /** For each task, the index of the first one with its id. */
  readonly #firstOfId: number[] = [];
  /** For each claim, the index of the first task with it. */
  readonly #firstOfClaim = new Map<string, number>();
  readonly #receipts: (EnqueueReceipt | undefined)[];
  /** The indexes of unconfirmed tasks that may have been stored nevertheless. */
  readonly #maybeStored = new Set<number>();
  /** Publishes the event `etask:task:enqueued` for confirmed tasks. */
  readonly #tally = new EnqueuedTally();

  constructor(specs: readonly EncodedSpec[]) {
    this.#specs = specs;
    this.#receipts = specs.map(() => undefined);
    // Only an id that the caller has given can occur twice.
    const firstOfGivenId = new Map<string, number>();
    for (const [index, { spec }] of specs.entries()) {
      const claim = claimOf(spec);
      const isGiven = hasGivenId(spec);
      if (isGiven && !firstOfGivenId.has(spec.id)) firstOfGivenId.set(spec.id, index);
      this.#firstOfId.push(isGiven ? (firstOfGivenId.get(spec.id) as number) : index);
      if (claim !== undefined && !this.#firstOfClaim.has(claim)) {
        this.#firstOfClaim.set(claim, index);
      }
    }
  }

  /** The receipt of a task. If it is not confirmed: whether it was stored, `no` or `unknown`. */
  outcome(index: number): EnqueueReceipt | MissingTask["applied"] {
    const first = this.#firstOfId[index] as number;
    const receipt = this.#receipts[first];
    if (!receipt) return this.#maybeStored.has(first) ? "unknown" : "no";
    return first === index ? receipt : { ...receipt, created: false };
  }

  /** The receipts of the tasks before the first one that is not confirmed. */
  *landed(): Generator<EnqueueReceipt, void> {
    for (const index of this.#specs.keys()) {
      const outcome = this.outcome(index);
      if (typeof outcome === "string") return;
      yield outcome;
    }
  }

  /**
   * Sends all tasks that are not confirmed. First checks the tasks that repeat an id of the batch:
   * other tags than the first task's are an error, and another input causes a warning.
   */
  async send(deps: EnqueueBatchDeps): Promise<EnqueueFailure> {
    for (const index of this.#specs.keys()) {
      const spec = this.#spec(index);
      const first = this.#spec(this.#firstOfId[index] as number);
      if (first === spec) continue;
      const error = await tagMismatchById(deps.store, spec, first).catch((thrown) => thrown);
      if (error) return { error };
      warnOfOtherInput(deps.store, spec, first);
    }
    const send: Send = async (store, extras) => {
      const failure =
        (await this.#sendTogether(store, extras)) ??
        (await this.#sendSingly((encoded) => deps.enqueueOne(encoded, store, extras)));
      if (failure) throw failure.error;
    };
    return deps.deliver(this.#specs, send).then(
      () => undefined,
      (error: unknown) => ({ error }),
    );
  }

  /** Sends, in bulk, the unconfirmed tasks that have no claim or are the first with theirs. */
  async #sendTogether(store: BoundedStore, extras: EnqueueExtras): Promise<EnqueueFailure> {
    const toSend = this.#unconfirmed().filter((index) => {
      if (this.#encoded(index).once !== undefined) return false;
      const claim = claimOf(this.#spec(index));
      return claim === undefined || this.#firstOfClaim.get(claim) === index;
    });
    if (toSend.length === 0) return undefined;
    const parts = toSend.map((index) =>
      enqueuePart(this.#spec(index), this.#encoded(index).bytes, extras),
    );
    const { outcomes, error } = await commitBulk(store, parts, extras.layoutCheck);
    let failure: EnqueueFailure = error === undefined ? undefined : { error };
    for (const [at, outcome] of outcomes.entries()) {
      const index = toSend[at] as number;
      if (outcome.kind === "missing") {
        this.#noteUnconfirmed(index, outcome.applied);
        continue;
      }
      const result = ownResult(parts[at] as Part, outcome.result);
      if (result.applied) this.#confirm(index, result);
      else failure = (await this.#readRefusal(store, index, result)) ?? failure;
    }
    this.#tally.flush();
    return failure;
  }

  /** Sends each task that is still unconfirmed by itself. Starts no more after a failure. */
  async #sendSingly(
    enqueueOne: (encoded: EncodedSpec) => Promise<EnqueueReceipt>,
  ): Promise<EnqueueFailure> {
    let failure: EnqueueFailure;
    const send = async (index: number) => {
      if (failure) return;
      try {
        this.#receipts[index] = await enqueueOne(this.#encoded(index));
        this.#maybeStored.delete(index);
      } catch (error) {
        failure ??= { error };
        if (REFUSALS.some((refusal) => error instanceof refusal)) return;
        this.#noteUnconfirmed(index, error instanceof StoreError ? error.applied : "unknown");
      }
    };
    // With `replace` or `debounce` the last call wins, so the calls of one key go in order and stop
    // at a failure. Otherwise `resume()` would send an earlier call after a later one.
    const mutex = new KeyedMutex();
    await mapConcurrent(this.#unconfirmed(), (index) => {
      const spec = this.#spec(index);
      if (!spec.replace && !spec.debounce) return send(index);
      return mutex.pass(claimOf(spec) ?? "", () => send(index));
    });
    return failure;
  }

  /** The indexes of the tasks without a receipt, leaving out those that repeat an id. */
  #unconfirmed(): number[] {
    return this.#firstOfId.filter((first, index) => first === index && !this.#receipts[index]);
  }

  #confirm(index: number, result: PartResult): void {
    const spec = this.#spec(index);
    const receipt = receiptOf(spec, result);
    this.#receipts[index] = receipt;
    this.#tally.add(spec, receipt);
  }

  /**
   * Handles a task whose part was refused. Normally a task with its id exists, and it joins that
   * one. Otherwise it stays unconfirmed for `#sendSingly`, or this returns the error.
   */
  async #readRefusal(store: BoundedStore, index: number, result: PartResult) {
    const spec = this.#spec(index);
    const [existing] = result.reads;
    // If the part was sent again after a lost response, the first request may still reach the store
    // and be applied.
    if (result.resent) this.#maybeStored.add(index);
    // The id is free, so the claim may be taken. `#sendSingly` finds the task that holds it.
    if (!existing && claimOf(spec) !== undefined) return undefined;
    // The existing task may be being cancelled or removed, which `#sendSingly` checks.
    if (mayRefuseJoin(spec, result.reads)) return undefined;
    try {
      if (existing) await requireNoClash(store, spec, existing);
      this.#confirm(index, result);
      return undefined;
    } catch (error) {
      return { error };
    }
  }

  #noteUnconfirmed(index: number, applied: MissingTask["applied"]): void {
    // "no" does not clear an earlier "unknown": the task may have been applied by an earlier try.
    if (applied === "unknown") this.#maybeStored.add(index);
  }

  #spec(index: number): EncodedSpec["spec"] {
    return this.#encoded(index).spec;
  }

  #encoded(index: number): EncodedSpec {
    return this.#specs[index] as EncodedSpec;
  }
}
