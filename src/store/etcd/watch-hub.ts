/**
 * Implements `Store.watch` for etcd. The hub runs all watches of a store over one gRPC stream
 * (`WatchStream`), and replaces that stream when it fails.
 *
 * Each watch is a `Subscription`, which its consumer iterates. Its `feed` buffers the events, and
 * tracks its *position*: the revision up to which it has received them. If the buffer is full, the
 * watch is *paused*: it is cancelled at the server until the consumer has caught up.
 *
 * Received changes are also recorded in the witness (`witness.ts`), which later checks that etcd
 * still has them, and so detects a restore from a backup.
 */
import { backoffMs } from "../../base/time/backoff.ts";
import type { KeyRange } from "../range.ts";
import type { RangePage, Revision, WatchOptions } from "../store.ts";
import { HistoryLostError, StoreClosedError, type StoreError } from "../store-errors.ts";
import { Subscription, type SubscriptionOwner } from "../watch-subscription.ts";
import type { Caller } from "./caller.ts";
import type { ConnectionProofs } from "./connection-proofs.ts";
import type { EndpointPool } from "./endpoints.ts";
import type { ResolvedEtcdOptions } from "./etcd-options.ts";
import { isEmptyRange } from "./kv.ts";
import {
  judgeCancelReason,
  judgeError,
  storeError,
  type VerdictKind,
  wantsToken,
} from "./status.ts";
import type { RpcError } from "./transport.ts";
import {
  type WatchEnd,
  type WatchMessage,
  WatchStream,
  type WatchStreamListener,
} from "./watch-stream.ts";

const BACKOFF_FIRST_MS = 50;
const BACKOFF_MAX_MS = 2_000;
/** The wait for a new stream's first message doubles with each failure, up to this limit. */
const FIRST_FRAME_MS_MAX = 30_000;
/**
 * When the server confirms a watch, `#failures` drops to this, not to 0. Some servers confirm a
 * watch and then cancel it, and should not be asked again after the shortest backoff.
 */
const CREATED_FAILURES_MAX = 2;

/**
 * # All watches of a store
 *
 * They share one stream. States: *idle* (no watches, no stream), *streaming*, *reopening* (the
 * stream was lost; the next one is opened after a backoff of up to 2 s). Whatever ends a
 * stream, each watch resumes from its own position on the next one, so no event is lost or
 * repeated.
 *
 * - **A watch is compacted**: its consumer gets `HistoryLostError`. The others go on.
 * - **The token is refused** (it expired, or the member restarted): a stream keeps the token with
 *   which it was opened, so a new token means a new stream for all. If user and password do not get
 *   a new one: `StoreDeniedError`.
 * - **The store was restored from a backup**: when a server answers after a lost stream, watches
 *   wait until `witness.ts` has checked for lost writes. So do new watches after a lost connection.
 *   If writes were lost, all watches end with `HistoryLostError`. So does one that begins after a
 *   revision which the store has not reached.
 * - **The store is away**: watches wait without limit. Whoever needs to know makes a call.
 * - **The process dies**: all that is left of a watch at the server is a connection that ends.
 */
export class WatchHub implements SubscriptionOwner {
  readonly #pool: EndpointPool;
  readonly #caller: Caller;
  readonly #options: WatchHubOptions;
  readonly #watches = new Set<Subscription>();
  /** The watches that keep the process alive. */
  readonly #foreground = new Set<Subscription>();
  readonly #listener: WatchStreamListener;
  /**
   * Set when no stream was open for a time, in which the store may have been restored. The next
   * answer of a server then starts a check for lost writes, and either verdict clears it.
   */
  #mustCheckHistory = false;
  #stream: WatchStream | undefined;
  /** Set while the next stream waits to be opened; aborting it cancels that. */
  #reopening: AbortController | undefined;
  /** Counts recent failures of the stream, for the backoff. */
  #failures = 0;
  #closed = false;

  constructor(pool: EndpointPool, caller: Caller, options: WatchHubOptions) {
    this.#pool = pool;
    this.#caller = caller;
    this.#options = options;
    options.proofs.epochs.onLoss(({ error }) => {
      this.#failAll(error);
      this.#mustCheckHistory = false;
    });
    this.#listener = {
      onCreated: (watch, message) => this.#onCreated(watch, message),
      onReceived: (watch, message) => this.#onReceived(watch, message),
      onEnded: (watch, end) => this.#onEnded(watch, end),
      onClosed: (reason) => this.#onStreamClosed(reason),
    };
  }

  /**
   * Starts a watch after the revision `after`. With `onSkip`, the consumer allows it to start at
   * the present instead, and is told that revision. A `background` watch does not keep the process
   * alive.
   */
  watch(range: KeyRange, { after, signal, background, onSkip }: WatchOptions): Subscription {
    const watch = new Subscription(range, after, signal, this);
    if (watch.hasEnded) return watch;
    if (this.#closed) {
      watch.close(new StoreClosedError());
      return watch;
    }
    watch.onSkip = onSkip;
    this.#watches.add(watch);
    if (!background) this.#foreground.add(watch);
    this.#addToStream(watch);
    this.#updateProcessRef();
    return watch;
  }

  /** Called by a paused watch when its consumer has caught up. Resumes the watch. */
  drained(watch: Subscription): void {
    watch.paused = false;
    this.#addToStream(watch);
  }

  /** Called by a watch when it has ended. The stream closes with the last watch. */
  left(watch: Subscription): void {
    if (!this.#watches.delete(watch)) return;
    this.#foreground.delete(watch);
    this.#stream?.remove(watch);
    if (this.#watches.size === 0) this.#dropStream();
    this.#updateProcessRef();
  }

  close(): void {
    this.#closed = true;
    for (const watch of [...this.#watches]) watch.close(new StoreClosedError());
    this.#dropStream();
  }

  /** Lets the stream keep the process alive only while there is a foreground watch. */
  #updateProcessRef(): void {
    this.#stream?.keepProcessAlive(this.#foreground.size > 0);
  }

  #failAll(error: StoreError): void {
    for (const watch of [...this.#watches]) watch.fail(error);
  }

  #dropStream(): void {
    this.#stream?.close();
    this.#stream = undefined;
    this.#reopening?.abort();
    this.#reopening = undefined;
  }

  /** Adds a watch to the stream, or opens one. While reopening, the next stream picks it up. */
  #addToStream(watch: Subscription): void {
    if (isEmptyRange(watch.range)) return;
    if (this.#stream !== undefined) this.#stream.add(watch);
    else if (this.#reopening === undefined) this.#openFirstStream();
  }

  /**
   * Opens a stream after an idle time, in which no stream could have noticed a restore. If the
   * connection for reads and commits is not proven either, the check for lost writes is due.
   */
  #openFirstStream(): void {
    const { proofs } = this.#options;
    this.#mustCheckHistory ||= !proofs.isProven(this.#pool.current("kv").transport("kv"));
    this.#openStream();
  }

  #openStream(): void {
    const { clock, tryMs, namespace } = this.#options;
    const firstFrameMs = Math.min(FIRST_FRAME_MS_MAX, tryMs * 2 ** Math.min(this.#failures, 10));
    const options = { clock, namespace, firstFrameMs, listener: this.#listener };
    const stream = new WatchStream(this.#pool.current("watch"), this.#caller.headers, options);
    this.#stream = stream;
    this.#updateProcessRef();
    for (const watch of this.#watches) {
      watch.feed.interrupt();
      if (!watch.paused && !isEmptyRange(watch.range)) stream.add(watch);
    }
  }

  /** The server has confirmed a watch. `revision` is that server's current revision. */
  #onCreated(watch: Subscription, { revision }: WatchMessage): void {
    this.#failures = Math.min(this.#failures, CREATED_FAILURES_MAX);
    this.#pool.noteAnswer();
    if (this.#mustCheckHistory) {
      this.#reopenAfter((signal) => this.#checkHistory(signal));
      return;
    }
    // A watch may skip to the present only when it is first created.
    const { onSkip } = watch;
    watch.onSkip = undefined;
    if (revision < watch.feed.position) {
      void this.#checkRestored(watch, watch.feed.position);
    } else if (onSkip && revision > watch.feed.position) {
      onSkip(revision);
      this.#progress(watch, revision);
      watch.wake();
    }
  }

  /**
   * Checks that etcd has lost no writes. It runs only after a server has answered, because during
   * an outage its read would keep the process alive.
   */
  async #checkHistory(signal: AbortSignal): Promise<void> {
    await this.#options.proofs.epochs.prove();
    if (!signal.aborted) this.#mustCheckHistory = false;
  }

  /**
   * A server is behind the watch's `position`. It may only be lagging, so this reads the
   * revision of the whole cluster, and fails the watch only if that is behind too.
   */
  async #checkRestored(watch: Subscription, position: Revision): Promise<void> {
    try {
      const { revision } = await this.#options.read(watch.range.start, 0);
      if (revision >= position) return;
      const message = `The store is at revision ${revision}, below ${position}: was it restored?`;
      watch.fail(new HistoryLostError(message, 0));
    } catch {
      // The cluster is away: the stream will break, and the next one raises the question again.
    }
  }

  #onReceived(watch: Subscription, message: WatchMessage): void {
    this.#failures = 0;
    const { proofs } = this.#options;
    proofs.witnessIn(proofs.epochs.current)?.noteEvents(message.events);
    if (message.events.length > 0) watch.feed.accept(message);
    else if (!message.fragment) this.#progress(watch, message.revision);
    if (watch.feed.full) {
      watch.paused = true;
      this.#stream?.remove(watch);
      watch.feed.interrupt();
    }
    watch.wake();
  }

  /** The server has refused or cancelled one watch. */
  #onEnded(watch: Subscription, { compactRevision, reason }: WatchEnd): void {
    if (compactRevision > 0) {
      const message =
        `Changes after revision ${watch.feed.position} are lost: everything below ` +
        `${compactRevision} was compacted.`;
      watch.fail(new HistoryLostError(message, compactRevision));
      return;
    }
    const kind = judgeCancelReason(reason);
    if (wantsToken(kind) && this.#caller.hasUser) {
      this.#renewAndReopen();
    } else if (kind !== "unavailable") {
      watch.fail(this.#error(kind, reason, watch.range.start));
    } else {
      this.#reopenAfterBackoff(reason || "the server ended a watch");
    }
  }

  #onStreamClosed(error: RpcError): void {
    const { kind } = judgeError(error);
    if (wantsToken(kind) && this.#caller.hasUser) {
      this.#renewAndReopen();
    } else if (wantsToken(kind) || kind === "denied" || kind === "refused") {
      for (const watch of [...this.#watches]) watch.fail(this.#error(kind, error.text));
    } else {
      this.#reopenAfterBackoff(error.text, !error.moves);
    }
  }

  /** Replaces the stream after a backoff. If `failed`, the next stream prefers another server. */
  #reopenAfterBackoff(reason: string, failed = true): void {
    const endpoint = this.#stream?.endpoint;
    if (endpoint !== undefined && failed) this.#pool.noteNoAnswer(endpoint, "watch", reason);
    const delayMs = this.#nextBackoffMs();
    this.#reopenAfter((signal) => this.#options.clock.sleep(delayMs, signal));
  }

  #nextBackoffMs(): number {
    const { random } = this.#options;
    const delayMs = backoffMs(this.#failures, BACKOFF_FIRST_MS, BACKOFF_MAX_MS, random);
    this.#failures += 1;
    return delayMs;
  }

  /** Fetches a new authentication token, and opens a new stream with it. */
  #renewAndReopen(): void {
    const refusedHeaders = this.#stream?.headers ?? this.#caller.headers;
    // Without a backoff at first, but with one if the new token was refused as well.
    const hasFailedBefore = this.#failures > 0;
    const delayMs = this.#nextBackoffMs();
    this.#reopenAfter(async (signal) => {
      if (hasFailedBefore) await this.#options.clock.sleep(delayMs, signal);
      await this.#caller.renewToken(refusedHeaders);
    });
  }

  /** Advances a watch to `revision` without any events. */
  #progress(watch: Subscription, revision: Revision): void {
    const { proofs } = this.#options;
    proofs.witnessIn(proofs.epochs.current)?.noteRevision(revision);
    watch.feed.progress(revision);
  }

  /** Closes the stream and opens the next one after `work`, unless it is no longer needed. */
  #reopenAfter(work: (signal: AbortSignal) => Promise<void>): void {
    this.#dropStream();
    // `onSkip` may skip the changes of a moment, but not those of an outage.
    for (const watch of this.#watches) watch.onSkip = undefined;
    this.#mustCheckHistory = this.#options.proofs.hasWitness;
    const reopening = new AbortController();
    this.#reopening = reopening;
    work(reopening.signal).then(
      () => {
        if (reopening.signal.aborted) return;
        this.#reopening = undefined;
        this.#openStream();
      },
      (error: StoreError) => {
        if (reopening.signal.aborted) return;
        if (error.code !== "STORE_DENIED") this.#reopenAfterBackoff(error.message);
        else this.#failAll(error);
      },
    );
  }

  #error(kind: VerdictKind, text: string, key = ""): StoreError {
    const where = `etcd Watch/Watch at ${this.#stream?.endpoint.name ?? "the cluster"}`;
    const keys = () => [this.#options.namespace + key];
    return storeError({ kind, applied: "no" }, { where, text, keys });
  }
}

/** The options of the hub. */
export interface WatchHubOptions
  extends Pick<ResolvedEtcdOptions, "clock" | "random" | "tryMs" | "namespace"> {
  readonly proofs: ConnectionProofs;
  /** A linearizable read of one key as of `revision`; 0 means now. */
  readonly read: (key: string, revision: Revision) => Promise<RangePage>;
}
