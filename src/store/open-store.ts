/**
 * Turns a store URL into an open `Store`. It loads the driver for the URL's scheme, and wraps it in
 * these layers, from the inside out:
 *
 * - `withFreshReads` repeats a read older than what this process has seen, if the driver needs it.
 * - `createResolvingStore` finds out whether a commit whose answer was lost has been applied.
 * - `MeasuredStore` publishes the duration of calls.
 * - `ConfiguredStore` remembers the configuration, if one was given instead of a URL.
 * - `createGroupCommitStore` merges concurrent commits.
 */
import type { Runtime } from "../base/async/loop.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { CallerContext, type WaitingCaller } from "../base/events/caller-context.ts";
import type { Events } from "../base/events/event-payloads.ts";
import { hasListeners, publish } from "../base/events/events.ts";
import { outside, outsideClock } from "../base/events/outside.ts";
import { replaced, throwReplaced, unloadable } from "../base/package-folder.ts";
import { type Clock, systemClock } from "../base/time/clock.ts";
import { requireKnownKeys, shown } from "../base/values/options.ts";
import { type Random, systemRandom } from "../base/values/random.ts";
import { withFreshReads } from "./fresh-reads.ts";
import { createGroupCommitStore } from "./group-commit-store.ts";
import type { Part } from "./part.ts";
import { PassingStore } from "./passing-store.ts";
import type { CopyTarget } from "./postgres/copy-target.ts";
import { hasPasswordFunction, type PostgresLocation } from "./postgres/url.ts";
import type { KeyRange } from "./range.ts";
import { createResolvingStore } from "./resolving-store.ts";
import type { Entry, PartResult, RangeOptions, RangePage, Store } from "./store.ts";
import {
  isStoreConfig,
  type StoreConfig,
  type StoreLocation,
  storeLocationOf,
} from "./store-url.ts";
// Installs an exit handler that the main thread needs even if only another thread uses LMDB.
import "./embedded/exit-gate.ts";

/**
 * Most commits in flight. An embedded store writes one after the other, so more would only queue
 * there; etcd receives and reads some while it writes another. On PostgreSQL each needs a
 * connection.
 */
const FLIGHTS_MAX = { memory: 4, embedded: 4, etcd: 12, postgres: 3 } as const;

/** Options for opening a store. */
export interface OpenStoreOptions {
  readonly clock?: Clock | undefined;
  readonly random?: Random | undefined;
  /** The caller is already a background thread: do not start another one. Default false. */
  readonly inline?: boolean | undefined;
  /**
   * Whether to end expired leases and remove old history, for stores that leave this to clients.
   * Default true; false only if another store object in the same process does it.
   */
  readonly tend?: boolean | undefined;
}

/**
 * Opens the store at `url` with everything that queue logic expects: commits of concurrent callers
 * are grouped, lost answers are resolved, and keys are in the URL's namespace.
 *
 * The result of `postgresStore` may take the place of the URL.
 *
 * Each driver is loaded only if its URL is used, so a program with an embedded store never loads
 * gRPC.
 *
 * @throws StoreUrlError (`STORE_URL`) for a malformed URL.
 * @throws StoreError when the store cannot be reached, refuses us or must not be used.
 */
export async function openStore(
  url: string | StoreConfig,
  options: OpenStoreOptions = {},
): Promise<Store> {
  requireKnownKeys("openStore", options, ["clock", "random", "inline", "tend"]);
  return openDetached(url, options);
}

/**
 * Like {@link openStore}, for a caller that only reads. It works with a read-only database role.
 */
export function openStoreToRead(url: string | StoreConfig, runtime: Runtime): Promise<Store> {
  return openDetached(url, { ...runtime, inline: true, tend: false, isReader: true });
}

interface DriverOptions extends OpenStoreOptions {
  readonly isReader?: boolean;
  /** Who waits for the store to open. A password function runs in their async context. */
  readonly opener: WaitingCaller;
}

/**
 * Opens the store outside of the caller's async context. An app may open its store during an HTTP
 * request, and the store's timers and sockets must not keep that request's context.
 */
function openDetached(
  url: string | StoreConfig,
  options: Omit<DriverOptions, "opener">,
): Promise<Store> {
  const opener = { context: new CallerContext() };
  const clock = outsideClock(options.clock ?? systemClock);
  return outside(() => openDecorated(url, { ...options, clock, opener }));
}

async function openDecorated(url: string | StoreConfig, options: DriverOptions): Promise<Store> {
  const { clock = systemClock, random = systemRandom } = options;
  const location = storeLocationOf(url);
  const driver = await openDriver(location, isStoreConfig(url) ? url.url : url, options);
  // Separate variables: webpack 5.114 loses `driver` when it minifies nested calls.
  const fresh = withFreshReads(driver);
  const resolving = createResolvingStore(fresh, { clock, random });
  // Placed here to measure the actual calls, each of which serves many callers.
  const measured = new MeasuredStore(resolving, clock);
  const configured = isStoreConfig(url) ? new ConfiguredStore(measured, url) : measured;
  const flightsMax = FLIGHTS_MAX[location.driver];
  const keepsContexts = location.driver === "postgres" && hasPasswordFunction(location);
  return createGroupCommitStore(configured, { clock, flightsMax, keepsContexts });
}

/** Opens the driver for `url` without decorators. */
async function openDriver(
  location: StoreLocation,
  url: string,
  options: DriverOptions,
): Promise<Store> {
  const runtime = { clock: options.clock ?? systemClock, random: options.random ?? systemRandom };
  switch (location.driver) {
    case "memory": {
      const { openMemoryStore } = await import("./memory/index.ts").catch(throwReplaced);
      return openMemoryStore({ clock: runtime.clock });
    }
    case "embedded": {
      const { openEmbeddedStore } = await import("./embedded/index.ts").catch(throwUnloadable);
      const { directory } = location;
      const { inline = false, tend = true } = options;
      return openEmbeddedStore({ ...runtime, directory, url, inline, tend });
    }
    case "etcd": {
      const { openEtcdStore } = await import("./etcd/index.ts").catch(throwUnloadable);
      const { driver: _, ...address } = location;
      return openEtcdStore({ ...runtime, ...address, url });
    }
    case "postgres": {
      const { openPostgresStore } = await import("./postgres/postgres-store.ts").catch(
        throwReplaced,
      );
      const { inline = false, tend = true, isReader = false, opener } = options;
      // The thread that renews a worker's lease opens its store with these options.
      const isLeaseThread = inline && !tend && !isReader;
      return openPostgresStore(location, {
        ...runtime,
        url,
        tend,
        isLeaseThread,
        isReader,
        opener,
      });
    }
  }
}

/** A PostgreSQL schema as the target of a copy. Unlike a store, it creates no tables by itself. */
export async function openCopyTarget(
  location: PostgresLocation,
  runtime: Runtime,
): Promise<CopyTarget> {
  const { CopyTarget } = await import("./postgres/postgres-store.ts").catch(throwReplaced);
  return new CopyTarget(location, runtime);
}

/** Explains a failed import of a driver that depends on a library. */
function throwUnloadable(error: unknown): never {
  throw unloadable(replaced(error));
}

/** Remembers the configuration that opened a store, because its URL cannot open it again. */
class ConfiguredStore extends PassingStore {
  readonly #config: StoreConfig;

  constructor(below: Store, config: StoreConfig) {
    super(below);
    this.#config = config;
  }

  override get config(): StoreConfig {
    return this.#config;
  }
}

type Called = Events["etask:store:called"]["call"];

/** Publishes the duration of each call while `etask:store:called` has subscribers. */
class MeasuredStore extends PassingStore {
  readonly #clock: Clock;

  constructor(below: Store, clock: Clock) {
    super(below);
    this.#clock = clock;
  }

  override get(key: string): Promise<Entry | undefined> {
    return this.#measured("get", this.below.get(key));
  }

  override range(range: KeyRange, options?: RangeOptions): Promise<RangePage> {
    return this.#measured("range", this.below.range(range, options));
  }

  override commit(parts: readonly Part[]): Promise<PartResult[]> {
    return this.#measured("commit", this.below.commit(parts));
  }

  #measured<T>(call: Called, answer: Promise<T>): Promise<T> {
    if (!hasListeners("etask:store:called")) return answer;
    const beganAt = this.#clock.monotonic();
    const report = (ok: boolean) => {
      publish("etask:store:called", { call, ms: this.#clock.monotonic() - beganAt, ok });
    };
    answer.then(
      () => report(true),
      () => report(false),
    );
    return answer;
  }
}

/** Whether `store` is an open store, which its owner closes, and not the description of one. */
export function isOpenStore(store: unknown): store is Store {
  return typeof (store as Partial<Store> | null)?.commit === "function";
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless it is a store or describes one. */
export function requireStore(store: unknown): string | StoreConfig | Store {
  if (typeof store === "string" || isStoreConfig(store) || isOpenStore(store)) return store;
  throw new InvalidOptionsError(
    `store must be a store URL or an open store (see openStore); got ${shown(store)}.`,
  );
}
