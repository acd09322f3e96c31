import { DriverEpochs, type Epochs } from "../../src/store/epochs.ts";
import type { MemoryStorage } from "../../src/store/memory/index.ts";
import type { Part } from "../../src/store/part.ts";
import { inRange, type KeyRange, keyRange } from "../../src/store/range.ts";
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
} from "../../src/store/store.ts";
import {
  HistoryLostError,
  StoreClosedError,
  StoreDeniedError,
  StoreError,
  StoreFullError,
  StoreUnavailableError,
} from "../../src/store/store-errors.ts";
import type { StoreUpkeep } from "../../src/store/upkeep.ts";
import { allSubqueuesRange } from "../../src/task/keys/limit-keys.ts";
import { undeclaredIn } from "../../test/support/declared-keys.ts";
import { commitMoments, readMoment } from "../aim/moments.ts";
import { type Ask, SimInbox } from "../requests/sim-inbox.ts";
import { ANSWER, CALL_MS_MAX, LATE_MS_MAX, type Network, type Process } from "./network.ts";
import type { Request } from "./process-link.ts";
import { SimWatch } from "./sim-watch.ts";

/** Most revisions that a stale read lags behind. */
const STALE_REVISIONS_MAX = 40;
const QUOTA_BYTES = 2_147_483_648;
const SMALL_QUOTA_BYTES = 2_000_000;

/** One process's connection to the store, with all faults on the way. */
export class SimStore implements Store {
  readonly url: undefined;
  readonly limits: Store["limits"];
  readonly hasLosslessWatches: boolean;
  readonly upkeep: StoreUpkeep;
  readonly inbox: SimInbox | undefined;
  readonly epochs: Epochs | undefined;
  readonly #network: Network;
  readonly #process: Process;
  #closed = false;
  /** Whether a part of its last commit was refused. */
  #wasRefused = false;
  #underWay = 0;
  #idle: (() => void) | undefined;

  constructor(network: Network, process: Process) {
    this.#network = network;
    this.#process = process;
    const { storage, database } = network;
    this.limits = storage.limits;
    this.hasLosslessWatches = network.isLossless;
    process.link = network.restores?.connect(process, (request) => this.#exchange(request));
    // Like etcd's driver, one with stale reads has epochs, even if none of them ends.
    const unending = network.isLossless ? undefined : new DriverEpochs(async () => {});
    this.epochs = process.link?.epochs ?? unending;
    const ask: Ask = (what, act) => this.#ask({ what, writes: false, act });
    this.inbox = database && new SimInbox(network, database, process, ask);
    this.upkeep = {
      isUnlimited: !network.hasSmallQuota,
      compact: (revision) =>
        this.#ask({
          what: `compact ${revision}`,
          writes: false,
          act: () => {
            if (!network.mayCompact) throw new StoreDeniedError("Only root may compact.");
            network.compact(revision);
          },
        }),
      usage: () =>
        this.#ask({
          what: "usage",
          writes: false,
          act: () => {
            const quotaBytes = network.hasSmallQuota ? SMALL_QUOTA_BYTES : QUOTA_BYTES;
            const usedBytes = Math.floor(network.usedShare * quotaBytes);
            return { usedBytes, fileBytes: usedBytes, quotaBytes };
          },
        }),
    };
  }

  get(key: string): Promise<Entry | undefined> {
    const { storage } = this.#network;
    const what = `read ${key}`;
    this.#network.observe?.([readMoment(this.#process.name, what, key, this.#wasRefused)]);
    const act = () => {
      this.#network.database?.reveal(keyRange(key));
      this.inbox?.reads(key);
      const at = this.#staleRevision(what, keyRange(key));
      return at === undefined
        ? storage.get(key)
        : storage.range(keyRange(key), { revision: at }).entries[0];
    };
    return this.#ask({ what, writes: false, act });
  }

  range(range: KeyRange, asked: RangeOptions = {}): Promise<RangePage> {
    const { storage, subqueuesPage } = this.#network;
    const isCut =
      subqueuesPage && range.end === allSubqueuesRange(range.start.split("/")[1] ?? "").end;
    const options = isCut
      ? { ...asked, limit: Math.min(subqueuesPage, asked.limit ?? subqueuesPage) }
      : asked;
    const what = `read ${range.start}`;
    this.#network.observe?.([readMoment(this.#process.name, what, range.start, this.#wasRefused)]);
    const act = () => {
      if (options.revision === undefined) this.#network.database?.reveal(range);
      this.inbox?.reads(range.start);
      const at = options.revision === undefined ? this.#staleRevision(what, range) : undefined;
      try {
        return storage.range(range, at === undefined ? options : { ...options, revision: at });
      } catch (error) {
        const isLost = error instanceof HistoryLostError;
        if (isLost) this.#network.recorder.fault("lost history", 0, this.#process.name);
        throw error;
      }
    };
    return this.#ask({ what, writes: false, act });
  }

  commit(parts: readonly Part[]): Promise<PartResult[]> {
    const refusal = undeclaredIn(parts);
    // A process would survive the error, so it ends the whole run.
    if (refusal) return new Promise(() => this.#network.scheduler.after(0, () => raise(refusal)));
    this.#network.onCommit(parts);
    const what = `commit ${parts.map(textOf).join("; ")}`;
    const observe = (kind: "send" | "apply", some: readonly Part[]) =>
      this.#network.observe?.(commitMoments({ kind, process: this.#process.name, what }, some));
    observe("send", parts);
    let wasUsed = false;
    const act = (late: boolean) => {
      const results = this.#network.commit(this.#process, parts, late);
      this.#note(parts, results);
      this.#wasRefused = results.some(({ applied }) => !applied);
      wasUsed = this.#network.database?.isUsed === true;
      observe(
        "apply",
        parts.filter((_, index) => results[index]?.applied),
      );
      return results;
    };
    const answer = this.#ask({ what, writes: true, act });
    return this.inbox ? this.inbox.committed(parts, answer, () => wasUsed) : answer;
  }

  watch(range: KeyRange, options: WatchOptions): AsyncIterable<WatchBatch> {
    return {
      [Symbol.asyncIterator]: () => {
        if (this.#closed) throw new StoreClosedError();
        return new SimWatch(this.#network, this.#process, range, options);
      },
    };
  }

  grant(ttlMs: number): Promise<Lease> {
    const act = () => {
      const lease = this.#network.storage.grant(ttlMs);
      this.#network.leases.push(lease.id);
      return lease;
    };
    return this.#ask({ what: "grant", writes: false, act });
  }

  keepAlive(lease: LeaseId): Promise<void> {
    const act = () => this.#network.storage.keepAlive(lease);
    return this.#ask({ what: `keep alive ${lease}`, writes: false, act });
  }

  revoke(lease: LeaseId): Promise<void> {
    const act = () => this.#network.storage.revoke(lease);
    return this.#ask({ what: `revoke ${lease}`, writes: false, act });
  }

  async close(): Promise<void> {
    this.#closed = true;
    for (const watch of [...this.#process.watches]) watch.end();
    if (this.#underWay > 0) {
      await new Promise<void>((resolve) => {
        this.#idle = resolve;
      });
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  #ask<Answer>(request: Request<Answer>): Promise<Answer> {
    return this.#process.link?.ask(request) ?? this.#exchange(request);
  }

  #exchange<Answer>({ what, writes, act }: Request<Answer>): Promise<Answer> {
    if (this.#closed) return Promise.reject(new StoreClosedError());
    const { scheduler } = this.#network;
    const life = this.#process;
    return new Promise((resolve, reject) => {
      this.#underWay += 1;
      const settle = (answer: () => void) => {
        giveUp();
        this.#underWay -= 1;
        if (this.#underWay === 0) this.#idle?.();
        answer();
      };
      const fail = (error: unknown) => {
        const isUnsure = error instanceof StoreError && error.applied === "unknown";
        if (isUnsure) life.doubts = (life.doubts ?? 0) + 1;
        reject(error);
      };
      const lost = () =>
        settle(() => fail(new StoreUnavailableError("No answer.", writes ? "unknown" : "no")));
      const giveUp = scheduler.after(CALL_MS_MAX, lost, { life, what: `gave up: ${what}` });
      this.#send({ what, writes, act }, (answered) => {
        const reply = () => settle(() => answerWith(answered(), resolve, fail));
        const asked = { process: life, what: `${ANSWER}${what}` };
        scheduler.after(this.#network.delayMs("slow", asked), reply, { life, what: asked.what });
      });
    });
  }

  /**
   * Delivers a request to the store; unless the answer is lost, `replied` gets a function that
   * returns it.
   */
  #send<Answer>(
    { what, writes, act }: Request<Answer>,
    replied: (answer: () => Answered<Answer>) => void,
  ): void {
    const network = this.#network;
    const { scheduler } = network;
    const asked = { process: this.#process, what };
    if (network.strike("refuse", asked) || (this.#process.refusedUntil ?? 0) > scheduler.now) {
      const error = new StoreUnavailableError("Nobody listens.", "no");
      replied(() => ({ error }));
      return;
    }
    if (network.strike("dropRequest", asked) || this.#process.mutedUntil > scheduler.now) return;
    const late = network.strike("late", asked);
    const delayMs = late
      ? CALL_MS_MAX + (late.ms ?? network.chance.between(0, LATE_MS_MAX))
      : network.delayMs("slow", asked);
    const full = writes && network.strike("full", asked);
    const arrive = () => {
      if (network.restores?.outage === "silent") return;
      const answer =
        full && network.chance.happens(0.5) ? FULL : attempt(() => act(late !== undefined));
      const dropped = network.strike("dropReply", asked);
      if (this.#process.deafUntil > scheduler.now) return;
      if (!dropped) replied(() => (full ? FULL : answer));
      else if (dropped.resetMs) scheduler.after(dropped.resetMs, () => replied(() => RESET));
    };
    scheduler.after(delayMs, arrive, { what: `${this.#process.name} > ${what}`, wakes: false });
  }

  /** The revision that a stale read sees; `undefined` if it sees the present. */
  #staleRevision(what: string, range: KeyRange): Revision | undefined {
    const { storage } = this.#network;
    const known = Math.max(1, storage.compactRevision, this.inbox?.readsFrom ?? 0);
    const oldest = Math.max(known, storage.revision - STALE_REVISIONS_MAX);
    if (oldest >= storage.revision) return undefined;
    const stale = this.#network.strike("stale", { process: this.#process, what });
    if (!stale) return undefined;
    if (stale.on !== undefined)
      return Math.max(oldest, beforeChanges(storage, range, stale.changes));
    return oldest + this.#network.chance.below(storage.revision - oldest);
  }

  #note(parts: readonly Part[], results: readonly PartResult[]): void {
    const lines = parts.map((part, index) =>
      results[index]?.applied === true ? textOf(part) : `refused ${textOf(part)}`,
    );
    const revision = Math.max(...results.map((result) => result.revision));
    this.#network.scheduler.note(`${this.#process.name} @${revision} ${lines.join("; ")}`);
  }
}

/** The writes of a part as `+key`, and its deletions as `-key`. */
function textOf({ writes }: Part): string {
  return writes.map(({ op, key }) => `${op === "put" ? "+" : "-"}${key}`).join(" ");
}

/** The revision before the last `count` changes of a range, or before all if it had fewer. */
function beforeChanges({ log, revision }: MemoryStorage, range: KeyRange, count = 1): Revision {
  const changes = log.filter(({ events }) => events.some(({ key }) => inRange(range, key)));
  return (changes.slice(-count)[0]?.revision ?? revision + 1) - 1;
}

type Answered<Answer> = { readonly value: Answer } | { readonly error: unknown };

/** etcd's answer after its alarm was raised, whether or not it has applied the request. */
const FULL = { error: new StoreFullError("The store is out of space.", "unknown") };

const RESET = { error: new StoreUnavailableError("The connection was reset.", "unknown") };

function raise(error: Error): never {
  throw error;
}

function attempt<Answer>(act: () => Answer): Answered<Answer> {
  try {
    return { value: act() };
  } catch (error) {
    return { error };
  }
}

function answerWith<Answer>(
  answered: Answered<Answer>,
  resolve: (value: Answer) => void,
  reject: (error: unknown) => void,
): void {
  if ("error" in answered) reject(answered.error);
  else resolve(answered.value);
}
