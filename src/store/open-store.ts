import { type Clock, systemClock } from "../base/clock.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { type Events, isHeard, publish } from "../base/events.ts";
import { requireKnownKeys, shown } from "../base/options.ts";
import { unloadable } from "../base/package-folder.ts";
import { type Random, systemRandom } from "../base/random.ts";
import { createGroupCommitStore } from "./group-commit-store.ts";
import type { Part } from "./part.ts";
import { PassingStore } from "./passing-store.ts";
import type { KeyRange } from "./range.ts";
import { createResolvingStore } from "./resolving-store.ts";
import type { Entry, PartResult, RangeOptions, RangePage, Store } from "./store.ts";
import { parseStoreUrl, type StoreLocation } from "./store-url.ts";
// Imported even if only a thread opens an embedded store: the main thread must know how to exit.
import "./embedded/exit-gate.ts";

/**
 * Most commits in flight. An embedded store writes one after the other, so more would only queue
 * there; etcd receives and reads some while it writes another. On PostgreSQL each needs a
 * connection.
 */
const FLIGHTS_MAX = { memory: 4, embedded: 4, etcd: 12, postgres: 3 } as const;

/** Options for opening a store. */
export interface OpenStoreOptions {
  readonly clock?: Clock;
  readonly random?: Random;
  /** The caller is already a background thread: do not start another one. Default false. */
  readonly inline?: boolean;
  /**
   * Whether to end expired leases and remove old history, for stores that leave this to clients.
   * Default true; false only if another store object in the same process does it.
   */
  readonly tend?: boolean;
}

/**
 * Opens the store at `url` with everything that queue logic expects: commits of concurrent callers
 * are grouped, lost answers are resolved, and keys are in the URL's namespace.
 *
 * Each driver is loaded only if its URL is used, so a program with an embedded store never loads
 * gRPC.
 *
 * @throws StoreUrlError (`STORE_URL`) for a malformed URL.
 * @throws StoreError when the store cannot be reached, refuses us or must not be used.
 */
export async function openStore(url: string, options: OpenStoreOptions = {}): Promise<Store> {
  requireKnownKeys("openStore", options, ["clock", "random", "inline", "tend"]);
  const { clock = systemClock, random = systemRandom } = options;
  const location = parseStoreUrl(url);
  const driver = await openDriver(location, url, options);
  // Separate variables: webpack 5.114 loses `driver` when it minifies nested calls.
  const resolving = createResolvingStore(driver, { clock, random });
  // Placed here to measure the actual calls, each of which serves many callers.
  const measured = new MeasuredStore(resolving, clock);
  const flightsMax = FLIGHTS_MAX[location.driver];
  return createGroupCommitStore(measured, { clock, flightsMax });
}

/** Opens the driver for `url` without decorators. */
async function openDriver(
  location: StoreLocation,
  url: string,
  options: OpenStoreOptions,
): Promise<Store> {
  const world = { clock: options.clock ?? systemClock, random: options.random ?? systemRandom };
  switch (location.driver) {
    case "memory": {
      const { openMemoryStore } = await import("./memory/index.ts");
      return openMemoryStore({ clock: world.clock });
    }
    case "embedded": {
      const { openEmbeddedStore } = await import("./embedded/index.ts").catch(refuse);
      const { directory } = location;
      const { inline = false, tend = true } = options;
      return openEmbeddedStore({ ...world, directory, url, inline, tend });
    }
    case "etcd": {
      const { openEtcdStore } = await import("./etcd/index.ts").catch(refuse);
      const { driver: _, ...address } = location;
      return openEtcdStore({ ...world, ...address, url });
    }
    case "postgres": {
      const { openPostgresStore } = await import("./postgres/postgres-store.ts");
      return openPostgresStore(location, { ...world, url, tend: options.tend ?? true });
    }
  }
}

function refuse(error: unknown): never {
  throw unloadable(error);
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
    if (!isHeard("etask:store:called")) return answer;
    const beganAt = this.#clock.monotonic();
    const tell = (ok: boolean) => {
      publish("etask:store:called", { call, ms: this.#clock.monotonic() - beganAt, ok });
    };
    answer.then(
      () => tell(true),
      () => tell(false),
    );
    return answer;
  }
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless it is a URL or an open store. */
export function requireStore(store: unknown): string | Store {
  if (typeof store === "string") return store;
  if (typeof (store as Partial<Store> | null)?.commit === "function") return store as Store;
  throw new InvalidOptionsError(
    `store must be a store URL or an open store (see openStore); got ${shown(store)}.`,
  );
}
