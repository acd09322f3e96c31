/**
 * Follows what one worker takes from: the shards that it prefers, all shards of a queue with strict
 * order, and the lines of tasks with limits where there are any. This changes with the live workers
 * and with the settings of the queues.
 */

import { type Runtime, runLoop } from "../../base/async/loop.ts";
import type { Clock } from "../../base/time/clock.ts";
import type { ReadyEntry } from "../../broker/moves/take.ts";
import type { Store } from "../../store/store.ts";
import { ALL_QUEUES } from "../../task/keys/names.ts";
import { isRareShard, readyRange, shardRange } from "../../task/keys/ready-keys.ts";
import { ApartGate } from "./apart-gate.ts";
import { findQueues } from "./find-queues.ts";
import { LineFollower } from "./limits/line-follower.ts";
import type { PermitView } from "./limits/permit-view.ts";
import type { TakingSource } from "./picker.ts";
import type { QueueSettings } from "./queue-settings.ts";
import type { RetryHandoff } from "./retry-handoff.ts";
import { ShardFollower } from "./shard-follower.ts";
import type { ShardToRead } from "./shard-search.ts";
import { isInShare, type Share, WHOLE } from "./shares.ts";

/** The other workers, as far as they affect this one. */
export interface Peers {
  /** Whether the workers were read at least once. */
  readonly known: boolean;
  /** The share of a shard that this worker takes before others do; `undefined`: none. */
  shareOf(queue: string, shard: number): Share | undefined;
  /** The share of the tasks with limits that it takes before others do. */
  partOf(queue: string): Share;
  /** Whether it is the first to take from a line. */
  prefersLine(queue: string, line: string): boolean;
}

/** Context of {@link Followers}. */
interface FollowersDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly queues: readonly string[];
  readonly roster: Peers;
  readonly settings: QueueSettings;
  readonly permits: PermitView;
  readonly retries: Pick<RetryHandoff, "waitMs">;
  /** Most waiting tasks known per shard. */
  readonly capacity: number;
  /** Whether this worker can run tasks of that kind. */
  knows(entry: ReadyEntry): boolean;
  /** Called when there may be more to take. */
  changed(): void;
}

interface ShardName {
  readonly queue: string;
  readonly shard: number;
}

interface Followed extends ShardName {
  readonly share: Share;
  readonly follower: ShardFollower;
  readonly stop: AbortController;
}

/** The followers of one worker. */
export class Followers {
  readonly #deps: FollowersDeps;
  readonly #ends: AbortSignal;
  /** The queues that it follows now, each with what stops its loops. */
  readonly #queues = new Map<string, AbortController>();
  readonly #survey: Survey;
  readonly #gate: ApartGate;
  readonly #shards = new Map<string, Followed>();
  readonly #lines = new Map<string, LineFollower>();
  readonly #loops = new Set<Promise<void>>();
  #followers: readonly TakingSource[] = [];
  #others: readonly ShardToRead[] = [];
  #followsLimits = false;

  /** Follows until `ends` aborts. */
  constructor(deps: FollowersDeps, ends: AbortSignal) {
    const { store, queues } = deps;
    this.#deps = deps;
    this.#ends = ends;
    if (queues[0] !== ALL_QUEUES) {
      for (const queue of queues) this.#queues.set(queue, new AbortController());
    }
    this.#survey = new Survey(store, deps.runtime.clock, queues);
    this.#gate = new ApartGate({
      store,
      runtime: deps.runtime,
      changed: () => this.assign(),
      nothingWaits: () => this.#survey.nothingWaits(),
    });
  }

  /** Sources to take from. */
  get followers(): readonly TakingSource[] {
    return this.#followers;
  }

  /**
   * Shards to steal from: those that other workers prefer, and those of which this worker has only
   * a share. Empty until the other workers are known.
   */
  get others(): readonly ShardToRead[] {
    return this.#others;
  }

  /** Looks for queues, rare shards and lines until `ends` aborts, or until all are found. */
  async run(): Promise<void> {
    const { queues, runtime } = this.#deps;
    if (queues[0] !== ALL_QUEUES) return this.#gate.run(queues, this.#ends);
    const find = (signal: AbortSignal) => findQueues(this.#deps, (all) => this.#set(all), signal);
    await runLoop("all queues", runtime, this.#ends, find);
  }

  #set(queues: ReadonlySet<string>): void {
    for (const [queue, stop] of this.#queues) {
      if (queues.has(queue)) continue;
      stop.abort();
      for (const shard of this.#gate.shardsOf(queue)) this.#shards.delete(nameOf({ queue, shard }));
      this.#gate.forget(queue);
      this.#lines.delete(queue);
      this.#queues.delete(queue);
    }
    for (const queue of queues) {
      if (this.#queues.has(queue)) continue;
      this.#queues.set(queue, new AbortController());
      this.#loop("apart", this.#endsOf(queue), (signal) => this.#gate.run([queue], signal));
    }
    this.assign();
  }

  #endsOf(queue: string, ...more: AbortSignal[]): AbortSignal {
    const { signal } = this.#queues.get(queue) as AbortController;
    return AbortSignal.any([this.#ends, signal, ...more]);
  }

  /** Resolves when nothing is followed any more. */
  async ended(): Promise<void> {
    await Promise.all(this.#loops);
  }

  /** Reads the tasks in rare shards and lines afresh. */
  rescan(): void {
    for (const { shard, follower } of this.#shards.values()) {
      if (isRareShard(shard)) follower.rescan();
    }
    for (const follower of this.#lines.values()) follower.rescan();
  }

  /** Starts and stops followers as the current workers and settings require. */
  assign(): void {
    const { roster, settings, changed } = this.#deps;
    if (!roster.known || !settings.known || this.#ends.aborted) return;
    for (const shard of this.#names()) {
      const name = nameOf(shard);
      const followed = this.#shards.get(name);
      const share = this.#isStrict(shard.queue) ? WHOLE : roster.shareOf(shard.queue, shard.shard);
      if (share?.part === followed?.share.part && share?.count === followed?.share.count) continue;
      followed?.stop.abort();
      if (share) this.#shards.set(name, this.#follow(shard, share));
      else this.#shards.delete(name);
    }
    for (const queue of this.#queues.keys()) {
      if (this.#gate.hasLines(queue) && !this.#lines.has(queue)) this.#followLines(queue);
    }
    const shards = Array.from(this.#shards.values(), ({ follower }) => follower);
    this.#followers = [...shards, ...this.#lines.values()];
    this.#others = this.#notFollowed();
    changed();
  }

  #follow({ queue, shard }: ShardName, share: Share): Followed {
    const { knows, retries } = this.#deps;
    const follower = new ShardFollower(
      {
        ...this.#deps,
        knows: (entry) => isInShare(share, entry.record.id) && knows(entry),
        hiddenMs: (entry) => (this.#isStrict(queue) ? 0 : retries.waitMs(entry, "ownShard")),
        nothingWaits: () => this.#survey.nothingWaits(),
      },
      queue,
      shard,
    );
    const stop = new AbortController();
    const ends = this.#endsOf(queue, stop.signal);
    this.#loop(`shard ${queue}/${shard}`, ends, (signal) => follower.run(signal));
    return { queue, shard, share, follower, stop };
  }

  #followLines(queue: string): void {
    const { store, roster, permits } = this.#deps;
    if (!this.#followsLimits) {
      this.#followsLimits = true;
      this.#loop("limits", this.#ends, (signal) => permits.followLimits(store, signal));
      this.#loop("permits", this.#ends, (signal) => permits.followPermits(store, signal));
    }
    const follower = new LineFollower(
      {
        ...this.#deps,
        share: () => (this.#isStrict(queue) ? WHOLE : roster.partOf(queue)),
        prefers: (line) => roster.prefersLine(queue, line),
      },
      queue,
    );
    this.#lines.set(queue, follower);
    this.#loop(`lines ${queue}`, this.#endsOf(queue), (signal) => follower.run(signal));
  }

  #loop(name: string, ends: AbortSignal, run: (signal: AbortSignal) => Promise<void>): void {
    const loop = runLoop(name, this.#deps.runtime, ends, run).finally(() =>
      this.#loops.delete(loop),
    );
    this.#loops.add(loop);
  }

  #isStrict(queue: string): boolean {
    return this.#deps.settings.of(queue).record.order === "strict";
  }

  #notFollowed(): ShardToRead[] {
    return this.#names().flatMap(({ queue, shard }) => {
      const except = this.#shards.get(nameOf({ queue, shard }))?.share;
      const range = shardRange(queue, shard);
      return except?.count === 1 ? [] : [{ queue, except, ...range }];
    });
  }

  #names(): ShardName[] {
    return [...this.#queues.keys()].flatMap((queue) =>
      this.#gate.shardsOf(queue).map((shard) => ({ queue, shard })),
    );
  }
}

const nameOf = ({ queue, shard }: ShardName): string => `${queue}/${shard}`;

const VALID_MS = 30_000;

/** Says whether any task waits in some queues. The answer is shared for 30 s. */
class Survey {
  readonly #store: Store;
  readonly #clock: Clock;
  readonly #start: string;
  readonly #end: string;
  #answer: Promise<boolean> | undefined;
  #validUntil = 0;

  constructor(store: Store, clock: Clock, queues: readonly string[]) {
    const ranges = queues.map((queue) => readyRange(queue === ALL_QUEUES ? undefined : queue));
    this.#store = store;
    this.#clock = clock;
    this.#start = ranges.map(({ start }) => start).sort()[0] ?? "";
    this.#end =
      ranges
        .map(({ end }) => end)
        .sort()
        .at(-1) ?? "";
  }

  /**
   * Whether no task waits in any of the queues, nor in one whose name lies between theirs.
   *
   * @throws StoreError when the store cannot be read.
   */
  nothingWaits(): Promise<boolean> {
    const now = this.#clock.monotonic();
    if (!this.#answer || now >= this.#validUntil) {
      this.#answer = this.#check();
      this.#validUntil = now + VALID_MS;
    }
    return this.#answer;
  }

  async #check(): Promise<boolean> {
    const range = { start: this.#start, end: this.#end };
    return (await this.#store.range(range, { limit: 1 })).entries.length === 0;
  }
}
