import { onAbort } from "../../src/base/async/aborted.ts";
import { inRange, type KeyRange } from "../../src/store/range.ts";
import type { Revision, WatchBatch, WatchOptions } from "../../src/store/store.ts";
import type { Span } from "../promises/spans.ts";
import type { Asked, Network, OpenWatch, Process } from "./network.ts";

/** A worker checks its watches only while tasks wait, so it gets this long after a lost event. */
const NOTICE_MS = 60_000;
const SILENCE_MS_MAX = 360_000;

/**
 * A watch that delivers whole revisions in order, without gaps or repetitions, but maybe late and
 * in any number of batches. It may fall silent for good, like the watches of some servers and
 * proxies.
 */
export class SimWatch implements AsyncIterator<WatchBatch>, OpenWatch {
  readonly #network: Network;
  readonly #process: Process;
  readonly #range: KeyRange;
  readonly #asks: Asked;
  readonly #unlisten: () => void;
  readonly #signal: AbortSignal | undefined;
  /** Aborts with the epoch in which the watch was opened. */
  readonly #epochEnded: AbortSignal | undefined;
  #forgetEpoch: (() => void) | undefined;
  #position: Revision;
  #asked: PromiseWithResolvers<IteratorResult<WatchBatch>> | undefined;
  #onItsWay = false;
  #silence: Span | undefined;
  #ended = false;

  constructor(network: Network, process: Process, range: KeyRange, options: WatchOptions) {
    this.#network = network;
    this.#process = process;
    this.#range = range;
    this.#asks = { process, what: `watch ${range.start}` };
    this.#position = options.after;
    this.#signal = options.signal;
    this.#unlisten = network.storage.listen(({ events }) => {
      if (this.#asked && events.some(({ key }) => inRange(range, key))) this.#deliverSoon();
    });
    process.watches.add(this);
    this.#epochEnded = process.link?.epochs.current.ended;
    this.#forgetEpoch = this.#epochEnded && onAbort(this.#epochEnded, (why) => this.#fail(why));
    options.signal?.addEventListener("abort", this.end, { once: true });
    if (options.signal?.aborted) this.end();
  }

  next(): Promise<IteratorResult<WatchBatch>> {
    if (this.#epochEnded?.aborted && !this.#signal?.aborted) {
      return Promise.reject(this.#epochEnded.reason);
    }
    if (this.#ended) return Promise.resolve({ done: true, value: undefined });
    this.#asked = Promise.withResolvers();
    const isDirty = this.#network.storage.revision > this.#position;
    if (isDirty || this.#process.link?.isBehind) this.#deliverSoon();
    return this.#asked.promise;
  }

  async return(): Promise<IteratorResult<WatchBatch>> {
    this.end();
    return { done: true, value: undefined };
  }

  readonly end = (): void => {
    this.forget();
    this.#asked?.resolve({ done: true, value: undefined });
    this.#asked = undefined;
  };

  forget(): void {
    this.#ended = true;
    this.#unlisten();
    const silence = this.#silence;
    if (silence) silence.until = Math.min(silence.until, this.#network.scheduler.now);
    this.#forgetEpoch?.();
    this.#process.watches.delete(this);
    this.#signal?.removeEventListener("abort", this.end);
  }

  reconnect(): void {
    if (this.#asked) this.#deliverSoon();
  }

  #fail(error: unknown): void {
    this.#asked?.reject(error);
    this.#asked = undefined;
    this.end();
  }

  #deliverSoon(): void {
    const silence = this.#silence;
    if (silence) {
      const until = Math.min(
        this.#network.scheduler.now + NOTICE_MS,
        silence.from + SILENCE_MS_MAX,
      );
      silence.until = Math.max(silence.until, until);
    }
    if (this.#onItsWay || silence) return;
    if (this.#network.strike("watchSilent", this.#asks)) {
      this.#silence = this.#network.recorder.journal.faults.at(-1);
      return;
    }
    this.#onItsWay = true;
    const { scheduler } = this.#network;
    const cutMs = Math.max(0, this.#process.deafUntil - scheduler.now);
    const ms = cutMs + this.#network.delayMs("watchLag", this.#asks);
    const { process: life, what } = this.#asks;
    scheduler.after(ms, () => this.#deliver(), { life, what });
  }

  #deliver(): void {
    this.#onItsWay = false;
    const asked = this.#asked;
    if (this.#ended || !asked) return;
    if (this.#process.deafUntil > this.#network.scheduler.now) {
      this.#deliverSoon();
      return;
    }
    if (this.#network.restores?.outage) return;
    this.#process.link?.prove();
    if (this.#ended) return;
    let batch: WatchBatch | undefined;
    try {
      batch = this.#network.storage.changes(this.#range, this.#position);
    } catch (error) {
      this.#network.recorder.fault("lost history", 0, this.#process.name);
      this.#fail(error);
      return;
    }
    const piece = batch && this.#pieceOf(batch);
    if (!piece) return;
    this.#position = piece.revision;
    this.#process.link?.saw(piece.revision);
    this.#asked = undefined;
    asked.resolve({ done: false, value: piece });
  }

  /** The whole batch, or a first part of its revisions. */
  #pieceOf(batch: WatchBatch): WatchBatch {
    const { chance } = this.#network;
    const { events } = batch;
    if (events.length < 2 || !chance.happens(0.5)) return batch;
    const revision = chance.pick(events).modRevision;
    return { revision, events: events.filter((event) => event.modRevision <= revision) };
  }
}
