/** Keys of the ready index, where tasks wait for a worker. With limits, see `limit-keys.ts`. */
import { decodeTime, encodeTime } from "ulid";
import { hash } from "../../base/values/hash.ts";
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { LEVELS } from "../apart.ts";
import { PREFIX } from "./families.ts";
import { PRIORITY_MAX } from "./names.ts";

/** Shards of a queue's ready index; a task's shard follows from its id. */
export const QUEUE_SHARDS = 8;

/** The shards of all compatibility levels; see `apart.ts`. */
const ALL_SHARDS: readonly number[] = LEVELS.flatMap((level) =>
  Array.from({ length: QUEUE_SHARDS }, (_, shard) => level.shard + shard),
);

const RARE_SHARDS = ALL_SHARDS.filter(isRareShard);

/** The position of a waiting task in its queue. */
export interface ReadyPosition {
  readonly queue: string;
  readonly priority: number;
  /** 26 characters that sort by the time of enqueueing. */
  readonly sequence: string;
  /** It waits for a host that has headroom, behind all tasks that are not idle. */
  readonly idle?: true;
}

/** Length of a sequence, which is a ULID. */
export const SEQUENCE_LENGTH = 26;
/** Length of the time in it. */
const TIME_LENGTH = 10;

/** Whether a text may be a sequence. */
export function isSequence(text: unknown): text is string {
  return typeof text === "string" && SEQUENCE.test(text);
}

const SEQUENCE = /^[0-9A-Z]{26}$/;

/**
 * `ready/{queue}/{shard}/{9 - priority}{sequence}`, with an `x` before the digit for idle tasks:
 * tasks are taken in the order of their keys, and idle tasks come after all others.
 */
export function readyKey(id: string, at: ReadyPosition): string {
  return readyKeyIn(shardOf(id), at);
}

/** The ready key in a given shard. */
export function readyKeyIn(shard: number, at: ReadyPosition): string {
  return `${shardPrefix(at.queue, shard)}${levelOf(at)}${at.sequence}`;
}

/** The urgency of a task as text that sorts: `{9 - priority}`, with idle tasks after all others. */
export function levelOf({ idle, priority }: ReadyPosition): string {
  return `${idle ? IDLE_MARKER : ""}${PRIORITY_MAX - priority}`;
}

const IDLE_MARKER = "x";

/** The prefix of a shard's idle tasks. */
export function idlePrefix(shard: string): string {
  return `${shard}${IDLE_MARKER}`;
}

/** `ready/{queue}/{shard}/` */
export function shardPrefix(queue: string, shard: number): string {
  return `${PREFIX.ready}${queue}/${shard}/`;
}

/** All tasks that wait in a shard. */
export function shardRange(queue: string, shard: number): KeyRange {
  return prefixRange(shardPrefix(queue, shard));
}

/** The numbers and prefixes of all shards of a queue. */
export function shardsOf(
  queue: string,
): readonly { readonly shard: number; readonly prefix: string }[] {
  return ALL_SHARDS.map((shard) => ({ shard, prefix: shardPrefix(queue, shard) }));
}

/** The first shard of the same compatibility level. The same workers follow all its shards. */
export function firstShardLike(shard: number): number {
  return shard - (shard % 10);
}

/** Whether a shard is one that few queues use, see {@link rareRange}. */
export function isRareShard(shard: number): boolean {
  return firstShardLike(shard) > 0;
}

/** All waiting tasks of a queue above the first compatibility level, without those in subqueues. */
export function rareRange(queue: string): KeyRange {
  const [first, last] = [Math.min(...RARE_SHARDS), Math.max(...RARE_SHARDS)];
  return { start: shardPrefix(queue, first), end: shardRange(queue, last).end };
}

/** All waiting tasks of a queue, or of all queues. */
export function readyRange(queue?: string): KeyRange {
  return prefixRange(queue === undefined ? PREFIX.ready : `${PREFIX.ready}${queue}/`);
}

/** The part of a ready key that orders tasks across shards: idle or not, priority, sequence. */
export function readyOrder(key: string): string {
  return key.slice(key.lastIndexOf("/") + 1);
}

/** Whether a {@link readyOrder} lies among the idle tasks, which come after all others. */
export function isIdleOrder(order: string): boolean {
  return order.startsWith(IDLE_MARKER);
}

/** The urgency in a {@link readyOrder}: idle or not, priority. */
export function readyLevel(order: string): string {
  return order.slice(0, isIdleOrder(order) ? 2 : 1);
}

/** Parses a ready key; `undefined` for other keys. */
export function parseReadyKey(key: string): ReadyPosition | undefined {
  const match = READY_KEY.exec(key);
  if (!match) return undefined;
  const position = {
    queue: match[1] as string,
    priority: PRIORITY_MAX - Number(match[3]),
    sequence: match[4] as string,
  };
  return match[2] ? { ...position, idle: true } : position;
}

/** Matches keys in a shard and in a subqueue of tasks with the same limits, see `limit-keys.ts`. */
const READY_KEY = /^ready\/([^/]+)\/(?:\d+|9\/[^/]+\/\d\d\/[^/]*)\/(x?)(\d)([0-9A-Z]{26})$/;

/** The shard of a task: {@link hash} of its id, modulo {@link QUEUE_SHARDS}. */
export function shardOf(id: string): number {
  return hash(id) % QUEUE_SHARDS;
}

/** {@link shardOf} for ids that begin with `start`, as a function of their rest. */
export function shardsAfter(start: string): (rest: string) => number {
  const before = hash(start);
  return (rest) => hash(rest, before) % QUEUE_SHARDS;
}

/** The time in a sequence, in milliseconds since the epoch. */
export function sequenceTime(sequence: string): number {
  return decodeTime(sequence);
}

/**
 * Builds a sequence that queues a task next to its owner, such as a step next to its workflow. The
 * time comes from `earlier`. The rest comes from `own`, which keeps the ready key unique.
 */
export function sequenceWithin(earlier: string, own: string): string {
  return `${earlier.slice(0, TIME_LENGTH)}${own.slice(TIME_LENGTH)}`;
}

/** The lower bound of all sequences created at or after `ms`. */
export function sequenceFloor(ms: number): string {
  return encodeTime(ms, TIME_LENGTH);
}
