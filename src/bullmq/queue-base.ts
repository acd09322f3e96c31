/** What Queue, Worker and QueueEvents have in common: a name, an app, events and `close`. */
import { EventEmitter } from "node:events";
import { PendingCalls } from "../base/async/pending-calls.ts";
import { isEtaskError, StoreClosedError } from "../index.ts";
import { type AppInUse, acquireApp } from "./apps.ts";
import { claimConnection } from "./connections.ts";
import { asError } from "./errors.ts";
import { refuseMembers } from "./missing.ts";
import { DEFAULT_PREFIX, storedQueueName } from "./names.ts";
import {
  checkNames,
  invalid,
  logged,
  namesIn,
  type OptionNames,
  refuseUnknown,
  unsupported,
} from "./refusals.ts";
import { openQueue, type StoredQueue } from "./stored-queue.ts";
import type { QueueBaseOptions, Untyped } from "./types.ts";

/** An `EventEmitter` whose listeners have the types in `Events`. */
export interface TypedEmitter<Events> extends EventEmitter {
  on<Name extends keyof Events>(event: Name, listener: Events[Name]): this;
  on(event: string | symbol, listener: (...args: Untyped[]) => void): this;
  once<Name extends keyof Events>(event: Name, listener: Events[Name]): this;
  once(event: string | symbol, listener: (...args: Untyped[]) => void): this;
}

/** The constructor of a {@link TypedEmitter}. */
interface EmitterClass {
  new <Events>(): TypedEmitter<Events>;
}

const Emitter = EventEmitter as EmitterClass;

/** @internal The options of a subclass, given those that it has beyond the common ones. */
export function optionsOfClass(owner: string, known: string, refused: string): OptionNames {
  const common =
    "app connection prefix blockingConnection sharedConnection skipVersionCheck skipWaitingForReady";
  return { owner, known: namesIn(`${known} ${common}`), refused: namesIn(refused) };
}

/** @internal A Queue may share the `settings` of its Worker. */
export function checkSettings(settings: object | undefined): void {
  refuseUnknown("settings", settings ?? {}, "backoffStrategy repeatKeyHashAlgorithm");
}

/** The base class of Queue, Worker and QueueEvents. */
export class QueueBase<
  Options extends QueueBaseOptions = QueueBaseOptions,
  Events = unknown,
> extends Emitter<Events> {
  readonly name: string;
  readonly opts: Options;
  /** `{prefix}:{name}`. */
  readonly qualifiedName: string;
  /** Set once `close` has been called. */
  closing: Promise<void> | undefined;
  readonly #key: string;
  readonly #releaseConnection: () => void;
  readonly #calls = new PendingCalls();
  #app: AppInUse | undefined;
  #opened: Promise<StoredQueue> | undefined;
  #isClosed = false;

  /** @internal */
  constructor(name: string, opts: Options, names: OptionNames, backendFactory: unknown) {
    super();
    if (typeof name !== "string" || !name) throw invalid("The queue's name", "a text", name);
    if (backendFactory !== undefined) throw unsupported("backendFactory");
    checkNames(opts, names);
    const prefix = opts.prefix ?? DEFAULT_PREFIX;
    this.name = name;
    this.opts = { ...opts, prefix };
    this.qualifiedName = `${prefix}:${name}`;
    this.#key = storedQueueName(prefix, name);
    this.#releaseConnection = claimConnection(name, this.#key, opts);
  }

  /** A listener's error becomes an `error` event, and a warning if nobody listens. */
  override emit(event: string | symbol, ...args: unknown[]): boolean {
    try {
      return super.emit(event, ...args);
    } catch (error) {
      if (event === "error") process.emitWarning(asError(error));
      else this.emit("error", asError(error));
      return false;
    }
  }

  /** Resolves when the store is open. */
  async waitUntilReady(): Promise<void> {
    await this.use(async () => {});
  }

  /** Waits for the calls in progress. The app on `ETASK_STORE` closes with its last user. */
  close(): Promise<void> {
    this.closing ??= this.release();
    return this.closing;
  }

  /** The same as `close`. */
  disconnect(): Promise<void> {
    return this.close();
  }

  /** @internal Calls `work` with the open queue. `close` waits for it. */
  async use<Result>(work: (queue: StoredQueue) => Promise<Result>): Promise<Result> {
    if (this.#isClosed) throw new StoreClosedError(`The queue ${this.name} is closed.`);
    this.#opened ??= this.#open(this.acquire());
    this.#calls.begin();
    try {
      return await work(await this.#opened);
    } catch (error) {
      const size = `etask/bullmq does not support the size of data in the queue ${this.name}.`;
      throw isEtaskError(error) && error.code === "PAYLOAD_TOO_LARGE" ? logged(error, size) : error;
    } finally {
      this.#calls.end();
    }
  }

  /** @internal Like `use`, but it holds the app only during this call, also after `close`. */
  protected async useOnce<Result>(work: (queue: StoredQueue) => Promise<Result>): Promise<Result> {
    const { app, release } = acquireApp(this.opts.app);
    try {
      return await work(await openQueue(await app, this.#key));
    } finally {
      await release();
    }
  }

  /** @internal Chooses the app. Throws if there is none. */
  protected acquire(): AppInUse {
    try {
      this.#app ??= acquireApp(this.opts.app);
      return this.#app;
    } catch (error) {
      this.#releaseConnection();
      throw error;
    }
  }

  /** @internal Ends the use of the app. */
  protected async release(): Promise<void> {
    this.#isClosed = true;
    this.#releaseConnection();
    await this.#calls.drained();
    await this.#app?.release();
  }

  /** @internal Emits an error of work in the background. */
  protected readonly report = (error: unknown): void => void this.emit("error", asError(error));

  async #open({ app }: AppInUse): Promise<StoredQueue> {
    try {
      return await openQueue(await app, this.#key);
    } catch (error) {
      // The next call tries again.
      this.#opened = undefined;
      throw error;
    }
  }
}

refuseMembers(QueueBase.prototype, "queue", {
  calls: "trace",
  syncCalls: "toKey getBackend",
  promises: "client",
  values: "keys scripts backend redisVersion databaseType",
});
