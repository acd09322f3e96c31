/**
 * The `Store` that keeps its data in a local folder, in LMDB, and needs no server. Several
 * processes can open the same folder.
 *
 * Reads run in the calling thread, on a snapshot. Commits and lease operations are sent to a
 * writer, which normally runs in a thread of its own. Every change is also appended to a log, from
 * which watches and reads of past revisions are served.
 */
import { resolve } from "node:path";
import { InvalidOptionsError } from "../../base/errors.ts";
import { type Clock, isSystemClock, systemClock } from "../../base/time/clock.ts";
import { requireInteger, requireKnownKeys, shown } from "../../base/values/options.ts";
import { type Random, systemRandom } from "../../base/values/random.ts";
import type { LeaseTimes } from "../lease-times.ts";
import {
  type AllLimits,
  checkCommit,
  LARGE_LIMITS,
  LEASE_TTL_MS_MAX,
  LEASE_TTL_MS_MIN,
} from "../limits.ts";
import type { Part } from "../part.ts";
import type { KeyRange } from "../range.ts";
import type {
  Entry,
  Lease,
  LeaseId,
  PartResult,
  RangeOptions,
  RangePage,
  Revision,
  Store,
  WatchBatch,
  WatchOptions,
} from "../store.ts";
import { StoreClosedError } from "../store-errors.ts";
import { requireInPlace } from "./damage.ts";
import { openDirectory } from "./directory.ts";
import { reading } from "./failure.ts";
import { leaseTime } from "./lease.ts";
import { inlineLink, startWriterThread, threadLink } from "./link.ts";
import { packParts } from "./packing.ts";
import { Past } from "./past.ts";
import { rangeQuery, readEntry } from "./reading.ts";
import type { RequestOutcome } from "./requests.ts";
import { closeDataFile, snapshot, type Tables } from "./tables.ts";
import { Tail } from "./tail.ts";
import { watchRange } from "./watch.ts";
import { StoreWriter } from "./writer.ts";

/** Location of an embedded store, and how this process uses it. */
export interface EmbeddedStoreOptions {
  /** The store's directory, created if missing. It must be local, and hold nothing else. */
  readonly directory: string;
  /** Value of {@link Store.url}. Default: `embedded:` and the absolute directory. */
  readonly url?: string | undefined;
  /** Only with `inline`: a writing thread uses the real clock. */
  readonly clock?: Clock | undefined;
  readonly random?: Random | undefined;
  /** Write in the calling thread: for callers that never block, such as our own threads. */
  readonly inline?: boolean | undefined;
  /** Minimum age of history before it is removed, 1 000 to 86 400 000 ms. Default 300 000. */
  readonly historyMs?: number | undefined;
  /**
   * Whether to end expired leases and to trim history. Default true; false only if another store
   * object in the same process does it.
   */
  readonly tend?: boolean | undefined;
}

/**
 * Opens the store in a directory. Any number of processes and threads may have it open at once.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the option.
 * @throws StoreRefusedError (`STORE_REFUSED`) when the directory is not ours, not writable,
 *   damaged, or was written by a newer version.
 */
export function openEmbeddedStore(options: EmbeddedStoreOptions): Promise<EmbeddedStore> {
  return EmbeddedStore.open(options);
}

function requireDirectory(directory: unknown): string {
  if (typeof directory === "string" && directory !== "" && !directory.includes("\0")) {
    return directory;
  }
  throw new InvalidOptionsError(`directory must be a directory path; got ${shown(directory)}.`);
}

/**
 * Expands the writer's outcome, which lists only refused parts, to one result per part. `judged` is
 * the revision at which their conditions were checked. Applied parts share one result object.
 */
function resultsOf({ revision, judged, refused }: RequestOutcome, count: number): PartResult[] {
  const results = new Array<PartResult>(count).fill({ applied: true, revision, reads: [] });
  for (const { index, reads } of refused) {
    results[index] = { applied: false, revision: judged, reads };
  }
  return results;
}

const OPTIONS = ["directory", "url", "clock", "random", "inline", "historyMs", "tend"];

interface EmbeddedStoreDeps {
  readonly tables: Tables;
  readonly tail: Tail;
  readonly writer: StoreWriter;
  readonly clock: Clock;
  readonly url: string;
}

/**
 * A store in a local directory, shared by all processes of the machine; see {@link
 * openEmbeddedStore}.
 *
 * Reads run in the calling thread, on the newest state; writes go to the writer; watches follow the
 * log. See `tables.ts`, `write-loop.ts` and `tail.ts`.
 */
export class EmbeddedStore implements Store {
  readonly url: string;
  readonly limits: AllLimits = LARGE_LIMITS;
  readonly hasLosslessWatches: boolean = true;
  /** @internal */
  readonly leaseTimes: LeaseTimes = {
    read: async (id) => this.#read((tables) => leaseTime(tables, id, this.#clock.monotonic())),
  };
  readonly #tables: Tables;
  /** Follows the end of the log, for watches. */
  readonly #tail: Tail;
  readonly #writer: StoreWriter;
  readonly #clock: Clock;
  /** Serves range reads, including those at a past revision. */
  readonly #past: Past;
  /** Whether the data file has been checked in this turn of the event loop. */
  #isInPlace = false;
  #closing: Promise<void> | undefined;

  private constructor({ tables, tail, writer, clock, url }: EmbeddedStoreDeps) {
    this.url = url;
    this.#tables = tables;
    this.#tail = tail;
    this.#writer = writer;
    this.#clock = clock;
    this.#past = new Past((read) => this.#read(read), clock);
  }

  /** Use {@link openEmbeddedStore}. */
  static async open(options: EmbeddedStoreOptions): Promise<EmbeddedStore> {
    requireKnownKeys("openEmbeddedStore", options, OPTIONS);
    const { clock = systemClock, random = systemRandom, inline = false, tend = true } = options;
    const historyMs = requireInteger("historyMs", options.historyMs ?? 300_000, 1_000, 86_400_000);
    if (!inline && !isSystemClock(clock)) {
      throw new InvalidOptionsError(
        "A custom clock requires inline: true, because the writer thread uses the system clock.",
      );
    }
    const directory = resolve(requireDirectory(options.directory));
    const url = options.url ?? `embedded:${directory}`;
    const tables = openDirectory(directory, random);
    const tail = new Tail(tables, clock, directory);
    const onChange = () => tail.check();
    try {
      const thread = inline ? undefined : await startWriterThread({ directory, historyMs, tend });
      const writer = new StoreWriter(clock, (self) =>
        thread === undefined
          ? inlineLink(tables, { directory, historyMs, tend, clock, random }, self, onChange)
          : threadLink(thread, clock, self, onChange),
      );
      return new EmbeddedStore({ tables, tail, writer, clock, url });
    } catch (error) {
      await closeDataFile(tables);
      throw error;
    }
  }

  async get(key: string): Promise<Entry | undefined> {
    return this.#read((tables) => readEntry(tables, key));
  }

  async range(range: KeyRange, options: RangeOptions = {}): Promise<RangePage> {
    return this.#past.range(rangeQuery(range, options), options);
  }

  async commit(parts: readonly Part[]): Promise<PartResult[]> {
    this.#requireOpen();
    checkCommit(parts, this.limits);
    const packed = packParts(parts);
    return resultsOf(await this.#writer.request<"commit">({ op: "commit", packed }), parts.length);
  }

  watch(range: KeyRange, options: WatchOptions): AsyncIterable<WatchBatch> {
    return watchRange(this.#tail, this.#clock, range, options);
  }

  async grant(ttlMs: number): Promise<Lease> {
    this.#requireOpen();
    requireInteger("ttlMs", ttlMs, LEASE_TTL_MS_MIN, LEASE_TTL_MS_MAX);
    return this.#writer.request<"grant">({ op: "grant", ttlMs });
  }

  async keepAlive(lease: LeaseId): Promise<void> {
    this.#requireOpen();
    await this.#writer.request<"keepAlive">({ op: "keepAlive", lease });
  }

  async revoke(lease: LeaseId): Promise<void> {
    this.#requireOpen();
    await this.#writer.request<"revoke">({ op: "revoke", lease });
  }

  /**
   * Forgets the history below `revision`, as etcd's compaction does. Not needed in operation, where
   * history is removed by age.
   *
   * @throws InvalidOptionsError (`INVALID_OPTIONS`) when the store is not at `revision` yet.
   */
  async compact(revision: Revision): Promise<void> {
    this.#requireOpen();
    requireInteger("revision", revision, 0, Number.MAX_SAFE_INTEGER);
    await this.#writer.request<"compact">({ op: "compact", revision });
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #close(): Promise<void> {
    this.#tail.close();
    this.#past.close();
    await this.#writer.close();
    await closeDataFile(this.#tables);
  }

  #requireOpen(): void {
    if (this.#closing !== undefined) throw new StoreClosedError();
  }

  /**
   * Throws if the data file was deleted or replaced after it was opened. The check costs as much as
   * a read, so it is made only once per turn of the event loop.
   */
  #requireInPlace(): void {
    if (this.#isInPlace) return;
    requireInPlace(this.#tables);
    this.#isInPlace = true;
    this.#clock.nextTurn(() => {
      this.#isInPlace = false;
    });
  }

  #read<T>(read: (tables: Tables) => T): T {
    this.#requireOpen();
    this.#requireInPlace();
    return reading(() => snapshot(this.#tables, () => read(this.#tables)));
  }
}
