/**
 * Renews etcd leases for `EtcdStore.keepAlive`. etcd deletes the keys of a lease that is not
 * renewed in time, which is how a dead worker is noticed.
 */
import { backoffMs } from "../../base/time/backoff.ts";
import { limitSilence } from "../../base/time/silence.ts";
import type { LeaseId } from "../store.ts";
import { LeaseLostError, StoreClosedError } from "../store-errors.ts";
import type { Caller, CallerOptions } from "./caller.ts";
import type { Endpoint, EndpointPool } from "./endpoints.ts";
import {
  decodeLeaseKeepAliveResponse,
  encodeLeaseKeepAliveRequest,
  type LeaseKeepAliveResponse,
} from "./proto/generated/etcd.ts";
import { isTimeout, judgeError, silenceError, storeError, wantsToken } from "./status.ts";
import { type Duplex, type Headers, RpcError, type Transport } from "./transport.ts";

const PAUSE_FIRST_MS = 25;
const PAUSE_MAX_MS = 500;

/**
 * # Keeping leases alive
 *
 * etcd offers this only as a stream of requests and answers, each about one lease. The stream stays
 * open between calls, on a connection of its own, but keeps the process alive only during a call.
 *
 * A call sends one request and waits for the next answer about its lease. If the stream ends or the
 * answer takes longer than one try, the stream is closed and all calls that wait on it fail. Each
 * then tries again on a new stream at another server, until its budget is used up. Repeating a
 * request is harmless.
 *
 * An answer without remaining time means that the lease is gone. An answer with remaining time does
 * not prove that it lives: old servers send one even for revoked leases.
 */
export class LeaseRenewals {
  readonly #pool: EndpointPool;
  readonly #caller: Caller;
  readonly #options: LeaseRenewalOptions;
  readonly #closing = new AbortController();
  #stream: KeepAliveStream | undefined;

  constructor(pool: EndpointPool, caller: Caller, options: LeaseRenewalOptions) {
    this.#pool = pool;
    this.#caller = caller;
    this.#options = options;
  }

  /** @throws LeaseLostError (`LEASE_LOST`) if the lease is gone, StoreError if nobody answers. */
  async keepAlive(lease: LeaseId): Promise<void> {
    const { clock, operationMs, random } = this.#options;
    const endsAt = clock.monotonic() + operationMs;
    let renewed = false;
    for (let tries = 0; ; tries += 1) {
      if (this.#closing.signal.aborted) throw new StoreClosedError();
      const stream = this.#openStream();
      try {
        const ttl = await stream.ask(lease);
        if (ttl > 0) return;
      } catch (error) {
        if (!(error instanceof RpcError)) throw error;
        const verdict = judgeError(error);
        // An expired authentication token is replaced. The first retry with the new one needs no
        // pause.
        const tokenLost = wantsToken(verdict.kind) && this.#caller.hasUser;
        if (tokenLost) await this.#caller.renewToken(stream.headers);
        if (tokenLost && !renewed) {
          renewed = true;
          continue;
        }
        const pauseMs = backoffMs(tries, PAUSE_FIRST_MS, PAUSE_MAX_MS, random);
        const where = `etcd Lease/LeaseKeepAlive at ${stream.endpoint.name}`;
        const repeatable = tokenLost || verdict.kind === "unavailable" || verdict.kind === "tls";
        if (!repeatable || clock.monotonic() + pauseMs >= endsAt) {
          throw storeError(verdict, { where, text: error.text, lease }, error);
        }
        await clock.sleep(pauseMs, this.#closing.signal);
        continue;
      }
      throw new LeaseLostError(lease);
    }
  }

  close(): void {
    this.#closing.abort(new StoreClosedError());
    this.#stream?.fail(new StoreClosedError());
  }

  /** The open stream, or else a new one to the current server. */
  #openStream(): KeepAliveStream {
    if (this.#stream?.open) return this.#stream;
    const endpoint = this.#pool.current("lease");
    const stream = new KeepAliveStream(endpoint, this.#caller.headers, this.#options, (reason) => {
      const { kind } = judgeError(reason);
      // `moves` means that the server only asked us to reconnect, which is not a failure.
      const failed = !reason.moves && (kind === "unavailable" || kind === "tls");
      if (failed) this.#pool.noteNoAnswer(endpoint, "lease", reason.text);
    });
    this.#stream = stream;
    return stream;
  }
}

/** Time limits of a call. */
export type LeaseRenewalOptions = Omit<CallerOptions, "credentials">;

/** One stream and the calls that wait on it. It cannot be reopened. */
class KeepAliveStream {
  readonly endpoint: Endpoint;
  readonly headers: Headers;
  readonly #options: LeaseRenewalOptions;
  readonly #onFailed: (reason: RpcError) => void;
  readonly #transport: Transport;
  readonly #duplex: Duplex;
  readonly #waiting = new Map<LeaseId, Set<PromiseWithResolvers<number>>>();
  open = true;

  constructor(
    endpoint: Endpoint,
    headers: Headers,
    options: LeaseRenewalOptions,
    onFailed: (reason: RpcError) => void,
  ) {
    this.endpoint = endpoint;
    this.headers = headers;
    this.#options = options;
    this.#onFailed = onFailed;
    this.#transport = endpoint.transport("lease");
    this.#duplex = this.#transport.duplex({
      method: "Lease/LeaseKeepAlive",
      headers,
      decode: decodeLeaseKeepAliveResponse,
      onMessage: (message) => this.#answer(message),
      onEnd: (reason) => this.fail(reason),
    });
  }

  /** The lease's new time in seconds. @throws RpcError when the stream ends first or is silent. */
  async ask(lease: LeaseId): Promise<number> {
    const answer = Promise.withResolvers<number>();
    this.#waiting.getOrInsert(lease, new Set()).add(answer);
    const { clock, tryMs } = this.#options;
    const cancelTimer = limitSilence(clock, { ms: tryMs }, () => {
      this.fail(silenceError(`no answer within ${tryMs} ms`));
    });
    // Keeps the process alive until the answer arrives.
    this.#duplex.hold(true);
    this.#duplex.send(encodeLeaseKeepAliveRequest({ id: lease }));
    try {
      return await answer.promise;
    } finally {
      cancelTimer();
    }
  }

  /** Closes the stream and fails all waiting calls with `reason`. */
  fail(reason: RpcError | StoreClosedError): void {
    if (!this.open) return;
    this.open = false;
    this.#duplex.cancel();
    if (reason instanceof RpcError) {
      if (isTimeout(reason)) this.endpoint.renew("lease", this.#transport);
      this.#onFailed(reason);
    }
    for (const waiting of this.#waiting.values()) {
      for (const answer of waiting) answer.reject(reason);
    }
    this.#waiting.clear();
  }

  #answer({ id, ttl }: LeaseKeepAliveResponse): void {
    const waiting = this.#waiting.get(id);
    this.#waiting.delete(id);
    this.#duplex.hold(this.#waiting.size > 0);
    for (const answer of waiting ?? []) answer.resolve(ttl);
  }
}
