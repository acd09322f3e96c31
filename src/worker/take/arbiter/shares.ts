/**
 * Divides the eight shards of a queue among its workers. A worker watches the shards that it owns,
 * and gets the first chance to take their tasks. With 3 workers, two own three shards and one owns
 * two. With 16 workers, each shard has two owners, and each has a *share* of half its tasks.
 *
 * This is rendezvous hashing with a bound: every pair of a worker and a shard has a weight, and the
 * heaviest pairs are linked first, as long as both have links left. With more shards than workers,
 * each shard has one worker, and no worker has two shards more than another. With more workers than
 * shards, each worker has one shard, and the workers of a shard divide its tasks by their ids. So
 * all processes that know the same workers compute the same shares, and a worker that comes or goes
 * moves about as many shards as it has.
 */
import { hash } from "../../../base/values/hash.ts";
import { QUEUE_SHARDS } from "../../../task/keys/ready-keys.ts";

/** One of `count` subsets of a shard's tasks, which have about the same size. */
export interface Share {
  /** Zero-based. */
  readonly index: number;
  readonly count: number;
}

/** All of a shard's tasks. */
export const WHOLE: Share = { index: 0, count: 1 };

/** Whether a task of the shard belongs to the share. */
export function isInShare({ index, count }: Share, id: string): boolean {
  return shareIndexOf(id, count) === index;
}

/** The index of a task's share, if its shard has `count` shares. */
export function shareIndexOf(id: string, count: number): number {
  // Divide first: `hash % QUEUE_SHARDS` is the same for every task in a shard.
  return count === 1 ? 0 : Math.floor(hash(id) / QUEUE_SHARDS) % count;
}

/** For each shard, the workers that own its shares, in the order of the shares. */
export function ownersOf(workers: readonly string[], queue: string): readonly string[][] {
  // A link assigns one worker to one shard. Every worker and every shard needs at least one.
  const links = Math.max(workers.length, QUEUE_SHARDS);
  const workerQuotas = new Quotas<string>(links, workers.length);
  const shardQuotas = new Quotas<number>(links, QUEUE_SHARDS);
  const owners = Array.from({ length: QUEUE_SHARDS }, (): string[] => []);
  for (const pair of pairsByWeight(workers, queue)) {
    if (!workerQuotas.hasLinkLeft(pair.worker) || !shardQuotas.hasLinkLeft(pair.shard)) continue;
    workerQuotas.use(pair.worker);
    shardQuotas.use(pair.shard);
    owners[pair.shard]?.push(pair.worker);
  }
  return owners.map((each) => each.sort());
}

/**
 * A pseudo-random weight of `worker` for `subject`, a whole number below 2^32.
 *
 * The names of shards differ only in their last character, which `hash` (FNV-1a) hardly spreads. So
 * the result is mixed by the finalizer of MurmurHash3 (https://github.com/aappleby/smhasher).
 * Without it, one worker would outweigh another at nearly all shards.
 */
export function weigh(worker: string, subject: string): number {
  let weight = hash(`${worker}/${subject}`);
  weight = Math.imul(weight ^ (weight >>> 16), 0x85ebca6b);
  weight = Math.imul(weight ^ (weight >>> 13), 0xc2b2ae35);
  return (weight ^ (weight >>> 16)) >>> 0;
}

function pairsByWeight(workers: readonly string[], queue: string) {
  const pairs = workers.flatMap((worker) =>
    Array.from({ length: QUEUE_SHARDS }, (_, shard) => {
      return { worker, shard, weight: weigh(worker, `${queue}/${shard}`) };
    }),
  );
  return pairs.sort((one, other) => {
    const byName = one.worker < other.worker ? -1 : 1;
    return other.weight - one.weight || byName;
  });
}

/** Divides `links` evenly among `owners`: their numbers differ by at most one. */
class Quotas<Owner> {
  readonly #each: number;
  /** How many owners may have one more. */
  #extra: number;
  readonly #used = new Map<Owner, number>();

  constructor(links: number, owners: number) {
    this.#each = Math.floor(links / owners);
    this.#extra = links % owners;
  }

  hasLinkLeft(owner: Owner): boolean {
    const used = this.#used.get(owner) ?? 0;
    return used < this.#each || (used === this.#each && this.#extra > 0);
  }

  use(owner: Owner): void {
    const used = this.#used.get(owner) ?? 0;
    if (used === this.#each) this.#extra -= 1;
    this.#used.set(owner, used + 1);
  }
}
