/**
 * Computes the candidates of each task: the workers that may take it, in the order in which they
 * get their chance. Every worker computes the same lists from the live workers' records, so they
 * agree without communication. compat(live, 0.11): workers of 0.11.0 must compute the same lists.
 *
 * A queue's tasks are split into eight shards. With workers A, B and C, A may own shards 0, 3 and
 * 6. The tasks of shard 3 then have the list A, C, B: the owner, and then the rest in an order that
 * a hash determines. With more workers than shards, a shard is split into shares, each with its own
 * owner and list (`shares.ts`). Tasks with limits are not in shards, and are split into one share
 * for each worker.
 *
 * A list has only workers that know the same task types, a *team*. Each team divides all tasks
 * among its members, so that every type has candidates that know it. This class computes the lists
 * of this worker's team.
 */
import { remember } from "../../../base/collections/remember.ts";
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import type { KeyRange } from "../../../store/range.ts";
import { busyFlagRange } from "../../../task/keys/full-keys.ts";
import { ALL_QUEUES, takesFrom } from "../../../task/keys/names.ts";
import { firstShardLike } from "../../../task/keys/ready-keys.ts";
import type { WorkerRecord } from "../../../task/records/process-records.ts";
import { ownersOf, type Share, shareIndexOf, weigh } from "./shares.ts";

/** Bounds the caches, because a worker with `queues: "*"` may see any number of queues. */
const CACHED_MAX = 10_000;

/** A live worker. */
export interface Peer {
  readonly record: WorkerRecord;
  /** The names of its task types as one string, which identifies its team. */
  readonly teamId: string;
}

/** Ids of workers, the owner first. */
export type CandidateList = readonly string[];

interface QueuePeers {
  readonly all: readonly string[];
  /** Those of other teams. */
  readonly ofOtherTeams: readonly string[];
}

/** The lists for one set of live workers. Create another when the set changes. */
export class Candidates {
  readonly #self: string;
  readonly #workers: ReadonlyMap<string, Peer>;
  readonly #team: string | undefined;
  readonly #peers = new Map<string, QueuePeers>();
  readonly #shardLists = new Map<string, readonly (readonly CandidateList[])[]>();
  readonly #limitedLists = new Map<string, readonly CandidateList[]>();
  readonly #subqueueLists = new Map<string, CandidateList>();
  #seesAllTasks: boolean | undefined;

  constructor(self: string, workers: ReadonlyMap<string, Peer>) {
    this.#self = self;
    this.#workers = workers;
    this.#team = workers.get(self)?.teamId;
  }

  /**
   * The key range to watch for the busy flags (`full/`) of all other workers that share one of
   * these queues; `undefined` if there is no such worker. Flags are grouped by their worker's set
   * of queues, so the range is one group if all those workers have the same queues as this one.
   */
  busyFlagsRange(queues: readonly string[]): KeyRange | undefined {
    const ownRange = busyFlagRange(queues);
    const isShared = (queue: string) => queue === ALL_QUEUES || takesFrom(queues, queue);
    const ranges = [...this.#workers]
      .filter(([worker]) => worker !== this.#self)
      .filter(([, { record }]) => record.queues.some(isShared))
      .map(([, { record }]) => busyFlagRange(record.queues));
    if (ranges.length === 0) return undefined;
    return ranges.every(({ start }) => start === ownRange.start) ? ownRange : busyFlagRange();
  }

  /** Whether this worker has all queues and task types that any other one has. */
  get seesAllTasks(): boolean {
    const own = this.#workers.get(this.#self)?.record;
    if (!own) return false;
    this.#seesAllTasks ??= [...this.#workers].every(
      ([worker, { record }]) =>
        record.queues.every((queue) => takesFrom(own.queues, queue)) &&
        (this.#isInTeam(worker) || record.kinds.every((kind) => own.kinds.includes(kind))),
    );
    return this.#seesAllTasks;
  }

  /** The other workers that serve a queue. */
  peersIn(queue: string): QueuePeers {
    return cached(this.#peers, queue, () => {
      const all = [...this.#workers]
        .filter(([worker, { record }]) => worker !== this.#self && takesFrom(record.queues, queue))
        .map(([worker]) => worker);
      return { all, ofOtherTeams: all.filter((worker) => !this.#isInTeam(worker)) };
    });
  }

  /** Whether a worker of the task's queue could run the task, if it had capacity. */
  canRun(worker: string, { record: task }: ReadyEntry): boolean {
    return this.#workers.get(worker)?.record.kinds.includes(task.name) ?? false;
  }

  /**
   * Whether another worker's team knows the task's type too, and goes before this worker's team. A
   * hash of the task's id orders the teams.
   */
  isTeamBefore(worker: string, task: ReadyEntry): boolean {
    const weightOf = (team = "") => weigh(team, task.record.id);
    const team = this.#workers.get(worker)?.teamId;
    return this.canRun(worker, task) && weightOf(team) > weightOf(this.#team);
  }

  /** One list for each share of a shard. */
  ofShard(queue: string, shard: number): readonly CandidateList[] {
    // Shards come in groups of eight, such as 0 to 7 and 80 to 87. All groups have the same owners.
    const groupStart = firstShardLike(shard);
    const listsByShard = cached(this.#shardLists, `${queue}/${groupStart}`, () => {
      const team = this.#teamIn(queue);
      return ownersOf(team, queue).map((owners, shardInGroup) =>
        owners.map((owner) => this.#buildList(owner, team, `${owner}/${shardInGroup}`)),
      );
    });
    return listsByShard[shard - groupStart] ?? [];
  }

  /** The share of a shard that this worker owns; `undefined`: none. */
  shareOf(queue: string, shard: number): Share | undefined {
    const lists = this.ofShard(queue, shard);
    const part = lists.findIndex(([owner]) => owner === this.#self);
    return part < 0 ? undefined : { index: part, count: lists.length };
  }

  /** One list for each share of the queue's tasks with limits. */
  ofLimited(queue: string): readonly CandidateList[] {
    return cached(this.#limitedLists, queue, () => {
      const team = this.#teamIn(queue);
      return team.map((owner) => this.#buildList(owner, team, owner));
    });
  }

  /**
   * One list for a whole subqueue (the tasks with the same limits and keys), or for all tasks that
   * wait for one limit. It is used when the limit lets only few tasks start, because with a list
   * for each task, workers would race for those few starts.
   */
  ofSubqueue(queue: string, subqueue: string): CandidateList {
    return cached(this.#subqueueLists, `${queue} ${subqueue}`, () => {
      const weightOf = ([owner = ""]: CandidateList) => weigh(owner, subqueue);
      return this.ofLimited(queue).reduce((best, list) =>
        weightOf(list) >= weightOf(best) ? list : best,
      );
    });
  }

  #isInTeam(worker: string): boolean {
    return this.#team === undefined || this.#workers.get(worker)?.teamId === this.#team;
  }

  /** The sorted ids of this worker's team in a queue, including its own. */
  #teamIn(queue: string): string[] {
    const others = this.peersIn(queue).all.filter((worker) => this.#isInTeam(worker));
    return [this.#self, ...others].sort();
  }

  /** The owner, followed by the rest of the team in a fixed pseudo-random order for `subject`. */
  #buildList(owner: string, team: readonly string[], subject: string): CandidateList {
    const others = team
      .filter((worker) => worker !== owner)
      .map((worker) => ({ worker, weight: weigh(worker, subject) }))
      .sort((one, other) => other.weight - one.weight);
    return [owner, ...others.map(({ worker }) => worker)];
  }
}

/** Given one list for each share, returns that of the share which the task's id falls into. */
export function listFor({ record }: ReadyEntry, shares: readonly CandidateList[]): CandidateList {
  return shares[shareIndexOf(record.id, shares.length)] ?? [];
}

function cached<Value>(cache: Map<string, Value>, key: string, compute: () => Value): Value {
  const hit = cache.get(key);
  if (hit) return hit;
  const value = compute();
  remember(cache, key, value, CACHED_MAX);
  return value;
}
