/**
 * Follows what one worker takes from: the shards that it owns, all shards of a queue with strict
 * order, and the subqueues of tasks with limits where there are any. This changes with the live
 * workers and with the settings of the queues. `arbiter/helping.ts` adds shards of other workers
 * for a while.
 */

import { isDeepStrictEqual } from "node:util";
import { onAbort } from "../../base/async/aborted.ts";
import { pause, type Runtime, runLoop } from "../../base/async/loop.ts";
import { within } from "../../base/async/within.ts";
import type { ReadyEntry } from "../../broker/moves/take.ts";
import { QuietRanges } from "../../coordination/quiet-ranges.ts";
import type { Revision, Store } from "../../store/store.ts";
import { ALL_QUEUES } from "../../task/keys/names.ts";
import { isRareShard, readyRange, shardRange } from "../../task/keys/ready-keys.ts";
import { ApartGate } from "./apart-gate.ts";
import type { Arbiter } from "./arbiter/arbiter.ts";
import { HelpedShard } from "./arbiter/helped-shard.ts";
import type { RetryHandoff } from "./arbiter/retry-handoff.ts";
import type { SearchedShard, ShardToRead } from "./arbiter/shard-search.ts";
import { isInShare, type Share, WHOLE } from "./arbiter/shares.ts";
import { findQueues } from "./find-queues.ts";
import type { PermitView } from "./limits/permit-view.ts";
import { SubqueueFollower } from "./limits/subqueue-follower.ts";
import type { QueueSettings } from "./queue-settings.ts";
import { ShardFollower, type ShardHead } from "./shard-follower.ts";
import type { TakingSource } from "./taking-source.ts";

const CLOCK_CHECK_MS = 30_000;
/** Less than this is no correction of the clock, but a late timer or rounding. */
const CLOCK_STEP_MS = 1_000;
/** The longest that the shards of a new queue wait for its subqueues. */
const SUBQUEUES_WAIT_MS = 1_000;
/** Busy queues are watched again only this often, because each watch receives a batch of tasks. */
const WATCH_EVERY_MS = 10_000;

interface FollowersDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  readonly queues: readonly string[];
  /** Whether the workers were read at least once. */
  readonly roster: { readonly known: boolean };
  readonly arbiter: Arbiter;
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
  /** Those whose shards have been assigned before. */
  readonly #assigned = new Set<string>();
  readonly #gate: ApartGate;
  readonly #shards = new Map<string, Followed>();
  readonly #subqueues = new Map<string, SubqueueFollower>();
  readonly #helped = new Map<string, HelpedShard>();
  readonly #helpStops = new Map<string, AbortController>();
  readonly #loops = new Set<Promise<void>>();
  #followers: readonly TakingSource[] | undefined;
  #others: readonly ShardToRead[] = [];
  /** The queues of `#others`, what ends their watches, and when these were last opened. */
  #searched: { queues: QuietRanges; stop: AbortController; watchedAt: number } | undefined;
  #followsLimits = false;

  /** Follows until `ends` aborts. */
  constructor(deps: FollowersDeps, ends: AbortSignal) {
    const { store, queues } = deps;
    this.#deps = deps;
    this.#ends = ends;
    if (queues[0] !== ALL_QUEUES) {
      for (const queue of queues) this.#queues.set(queue, new AbortController());
    }
    this.#gate = new ApartGate({ store, runtime: deps.runtime, changed: () => this.assign() });
    onAbort(ends, () => this.#searched?.stop.abort());
  }

  /** Sources to take from. */
  get followers(): readonly TakingSource[] {
    this.#followers ??= [
      ...Array.from(this.#shards.values(), ({ follower }) => follower),
      ...this.#subqueues.values(),
      ...this.#helped.values(),
    ];
    return this.#followers;
  }

  /**
   * The shards with tasks of other workers, in queues that are not paused. The array is replaced
   * only when they change. Empty until the other workers are known, and after the end.
   */
  get others(): readonly ShardToRead[] {
    return this.#ends.aborted ? [] : this.#others;
  }

  /** Whether no task has entered or left their queues since the last search. */
  get areOthersQuiet(): boolean {
    return this.#searched?.queues.areQuiet ?? false;
  }

  /** Notes a search that has read them at `revision` or later. */
  searchedAt(revision: Revision): void {
    const searched = this.#searched;
    const now = this.#deps.runtime.clock.monotonic();
    if (!searched || now < searched.watchedAt + WATCH_EVERY_MS) return;
    searched.watchedAt = now;
    searched.queues.readAt(revision, searched.stop.signal);
  }

  /** Those of them that are followed now, by the start of their range. */
  get helped(): ReadonlyMap<string, HelpedShard> {
    return this.#helped;
  }

  /** Follows the tasks of other workers in a shard, from the head that a search has read. */
  help(head: SearchedShard): void {
    const { queue, shard, except, start } = head.shard;
    const includes = ({ record }: ReadyEntry) => !except || !isInShare(except, record.id);
    const changed = () => {
      helped.changedAt = this.#deps.runtime.clock.monotonic();
      helped.reconsider();
      this.#deps.changed();
    };
    const deps = { ...this.#shardDeps(queue), includes, changed };
    const follower = new ShardFollower(deps, queue, shard, head);
    const helped = new HelpedShard(this.#deps, head.shard, follower, head.revision);
    this.#helped.set(start, helped);
    this.#helpStops.set(start, this.#start(follower, shard));
    this.#followers = undefined;
  }

  stopHelping({ start }: ShardToRead): void {
    this.#helpStops.get(start)?.abort();
    this.#helpStops.delete(start);
    this.#helped.delete(start);
    this.#followers = undefined;
  }

  /** Looks for queues, rare shards and subqueues until `ends` aborts, or until all are found. */
  async run(): Promise<void> {
    const { queues, runtime } = this.#deps;
    this.#loop("clock", this.#ends, (signal) => this.#followClock(signal));
    if (queues[0] !== ALL_QUEUES) return this.#gate.run(queues, this.#ends);
    const find = (signal: AbortSignal) => findQueues(this.#deps, (all) => this.#set(all), signal);
    await runLoop("all queues", runtime, this.#ends, find);
  }

  /**
   * If the clock is set back, tasks that were skipped as expired may start after all. If it is set
   * forward, rate limits have permits before the timers of their subqueues fire.
   */
  async #followClock(signal: AbortSignal): Promise<void> {
    const { runtime } = this.#deps;
    const offset = () => runtime.clock.now() - runtime.clock.monotonic();
    while (!signal.aborted) {
      const before = offset();
      await pause(runtime, CLOCK_CHECK_MS, signal);
      if (offset() < before - CLOCK_STEP_MS) this.rescan("all");
      else if (offset() > before + CLOCK_STEP_MS) {
        for (const { window } of this.#subqueues.values()) window.resetTimers();
      }
    }
  }

  #set(queues: ReadonlySet<string>): void {
    for (const [queue, stop] of this.#queues) {
      if (queues.has(queue)) continue;
      stop.abort();
      for (const shard of this.#gate.shardsOf(queue)) {
        const name = nameOf({ queue, shard });
        this.#shards.get(name)?.stop.abort();
        this.#shards.delete(name);
      }
      this.#gate.forget(queue);
      this.#subqueues.delete(queue);
      this.#queues.delete(queue);
      this.#assigned.delete(queue);
    }
    for (const queue of queues) {
      if (this.#queues.has(queue)) continue;
      this.#queues.set(queue, new AbortController());
      this.#loop("apart", this.#endsOf(queue), (signal) => this.#gate.run([queue], signal));
    }
    this.assign();
  }

  #endsOf(queue: string): AbortSignal {
    const { signal } = this.#queues.get(queue) as AbortController;
    return AbortSignal.any([this.#ends, signal]);
  }

  /** Resolves when nothing is followed any more. */
  async ended(): Promise<void> {
    await Promise.all(this.#loops);
  }

  /** Reads the tasks in subqueues and in rare shards afresh, or those in `all` shards. */
  rescan(shards: "rare" | "all" = "rare"): void {
    const isMeant = (shard: number) => shards === "all" || isRareShard(shard);
    for (const { shard, follower } of this.#shards.values()) {
      if (isMeant(shard)) follower.rescan();
    }
    for (const { shard, follower } of this.#helped.values()) {
      if (isMeant(shard.shard)) follower.rescan();
    }
    for (const follower of this.#subqueues.values()) follower.rescan();
  }

  /** Starts and stops followers as the current workers and settings require. */
  assign(): void {
    const { store, runtime, roster, arbiter, settings, changed } = this.#deps;
    if (!roster.known || !settings.known || this.#ends.aborted) return;
    for (const shard of this.#names()) {
      const name = nameOf(shard);
      const followed = this.#shards.get(name);
      const share = this.#isStrict(shard.queue)
        ? WHOLE
        : arbiter.candidates.shareOf(shard.queue, shard.shard);
      if (share?.part === followed?.share.part && share?.count === followed?.share.count) continue;
      followed?.stop.abort();
      if (share) this.#shards.set(name, this.#follow(shard, share));
      else this.#shards.delete(name);
    }
    for (const queue of this.#queues.keys()) {
      if (this.#gate.hasSubqueues(queue) && !this.#subqueues.has(queue))
        this.#followSubqueues(queue);
      this.#assigned.add(queue);
    }
    this.#followers = undefined;
    const others = this.#notOwned();
    if (!isDeepStrictEqual(others, this.#others)) {
      for (const { shard } of this.#helped.values()) this.stopHelping(shard);
      this.#others = others;
      this.#searched?.stop.abort();
      const names = new Set(others.map(({ queue }) => queue));
      const ranges = Array.from(names, (name) => readyRange(name));
      const queues = new QuietRanges(store, ranges);
      const watchedAt = runtime.clock.monotonic();
      this.#searched = { queues, stop: new AbortController(), watchedAt };
    }
    changed();
  }

  #follow({ queue, shard }: ShardName, share: Share): Followed {
    const includes = ({ record }: ReadyEntry) => isInShare(share, record.id);
    const head = this.#assigned.has(queue) ? undefined : this.#headIfEmpty(queue, shard);
    const follower = new ShardFollower({ ...this.#shardDeps(queue), includes }, queue, shard, head);
    return { queue, shard, share, follower, stop: this.#start(follower, shard) };
  }

  /**
   * Also waits for the queue's subqueues, or lower priorities in its shards would fill all slots.
   */
  async #headIfEmpty(queue: string, shard: number): Promise<ShardHead | undefined> {
    const revision = await this.#gate.firstRead(queue);
    const subqueues = this.#subqueues.get(queue);
    const limit = { ms: SUBQUEUES_WAIT_MS, clock: this.#deps.runtime.clock, signals: [this.#ends] };
    if (subqueues) await within(subqueues.firstRead, limit);
    if (revision === undefined) return undefined;
    return { entries: [], horizon: shardRange(queue, shard).end, revision };
  }

  #shardDeps(queue: string) {
    const { retries, arbiter } = this.#deps;
    return {
      ...this.#deps,
      hiddenMs: (entry: ReadyEntry) => (this.#isStrict(queue) ? 0 : retries.waitMs(entry, "shard")),
      seen: (revision: Revision) => arbiter.sightings.note(revision),
    };
  }

  /** `AbortSignal.any` would leave a trace of each short-lived follower on the worker's signal. */
  #start(follower: ShardFollower, shard: number): AbortController {
    const stop = new AbortController();
    const forget = onAbort(this.#ends, () => stop.abort());
    onAbort(stop.signal, forget);
    this.#loop(`shard ${follower.queue}/${shard}`, stop.signal, (signal) => follower.run(signal));
    return stop;
  }

  #followSubqueues(queue: string): void {
    const { store, permits } = this.#deps;
    if (!this.#followsLimits) {
      this.#followsLimits = true;
      this.#loop("limits", this.#ends, (signal) => permits.followLimits(store, signal));
      this.#loop("permits", this.#ends, (signal) => permits.followPermits(store, signal));
    }
    const isStrict = () => this.#isStrict(queue);
    const follower = new SubqueueFollower({ ...this.#deps, isStrict }, queue);
    this.#subqueues.set(queue, follower);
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

  #notOwned(): ShardToRead[] {
    return this.#names().flatMap(({ queue, shard }) => {
      const except = this.#shards.get(nameOf({ queue, shard }))?.share;
      const range = shardRange(queue, shard);
      const { paused } = this.#deps.settings.of(queue).record;
      return except?.count === 1 || paused ? [] : [{ queue, shard, except, ...range }];
    });
  }

  #names(): ShardName[] {
    return [...this.#queues.keys()].flatMap((queue) =>
      this.#gate.shardsOf(queue).map((shard) => ({ queue, shard })),
    );
  }
}

const nameOf = ({ queue, shard }: ShardName): string => `${queue}/${shard}`;
