/**
 * Builds and parses the keys that list pending tasks in their queue, the *ready entries*:
 * `ready/{queue}/{shard}/{9 - priority}{sequence}`. Workers take tasks in the order of these keys.
 *
 * - The *shard* is a partition of the queue, chosen by a hash of the task's id.
 * - The priority is inverted, so that 9 sorts first. Idle tasks (`when: "idle"`) have an `x` before
 *   it, and so come after all others.
 * - The *sequence* is a ULID, so tasks of equal priority sort by age.
 *
 * Ordinary tasks use the shards 0 to 7. compat(data): tasks with features that older versions must
 * not touch, such as steps, use further groups of eight shards, such as 80 to 87. Each group
 * belongs to one *compatibility level* (`compat-levels.ts`). Tasks with limits wait not in shards
 * but in *subqueues*, one for each combination of limits and their keys; see `limit-keys.ts`.
 */
import { decodeTime, encodeTime } from "ulid";
import { unlessThrows } from "../../base/unless-throws.ts";
import { hash } from "../../base/values/hash.ts";
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { LEVELS } from "../compat-levels.ts";
import { PREFIX } from "./families.ts";
import { PRIORITY_MAX } from "./names.ts";

/** The number of shards of a queue in each compatibility level. */
export const QUEUE_SHARDS = 8;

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
  /** The task waits for a host with spare capacity, behind all tasks that are not idle. */
  readonly idle?: true;
}

/** Length of a sequence, which is a ULID. */
export const SEQUENCE_LENGTH = 26;
/** The length of the timestamp at the start of a sequence. */
const TIME_LENGTH = 10;

/** Whether a text may be a sequence. */
export function isSequence(text: unknown): text is string {
  return typeof text === "string" && SEQUENCE.test(text);
}

const SEQUENCE = /^[0-9A-Z]{26}$/;

/** The ready key of an ordinary task, in the shard that follows from its id. */
export function readyKey(id: string, at: ReadyPosition): string {
  return readyKeyIn(shardOf(id), at);
}

/** The ready key in a given shard. */
export function readyKeyIn(shard: number, at: ReadyPosition): string {
  return `${shardPrefix(at.queue, shard)}${priorityTextOf(at)}${at.sequence}`;
}

/** The priority as it is written in a key, such as `4` or `x4`. */
export function priorityTextOf({ idle, priority }: ReadyPosition): string {
  return `${idle ? IDLE_MARKER : ""}${PRIORITY_MAX - priority}`;
}

const IDLE_MARKER = "x";

/** The prefix of a shard's idle tasks, given the prefix of the shard. */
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

/**
 * The first shard of the same compatibility level, such as 80 for 83. The same workers watch all
 * shards of a level.
 */
export function firstShardLike(shard: number): number {
  return shard - (shard % 10);
}

/** Whether a shard is above the first compatibility level, which means that few queues use it. */
export function isRareShard(shard: number): boolean {
  return firstShardLike(shard) > 0;
}

/** All waiting tasks of a queue above the first compatibility level, without those in subqueues. */
export function upperShardsRange(queue: string): KeyRange {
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

/**
 * The part of a {@link readyOrder} that {@link priorityTextOf} has written, such as `4` or `x4`.
 */
export function priorityTextIn(order: string): string {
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

/**
 * Captures the queue, the idle marker, the inverted priority and the sequence. The middle of the
 * key is either a shard's number or a subqueue, `9/{names}/{bucket}/{keys}`.
 */
const READY_KEY = /^ready\/([^/]+)\/(?:\d+|9\/[^/]+\/\d\d\/[^/]*)\/(x?)(\d)([0-9A-Z]{26})$/;

/** The shard of a task: {@link hash} of its id, modulo {@link QUEUE_SHARDS}. */
export function shardOf(id: string): number {
  return hash(id) % QUEUE_SHARDS;
}

/** Returns {@link shardOf} for many ids that begin with `start`, which is hashed only once. */
export function shardsAfter(start: string): (rest: string) => number {
  const before = hash(start);
  return (rest) => hash(rest, before) % QUEUE_SHARDS;
}

/** The time in a sequence, in milliseconds since the epoch. */
export function sequenceTime(sequence: string): number {
  return decodeTime(sequence);
}

/** The time of a position in a queue, from a text that ends with its sequence; 0 if it has none. */
export function queuedMs(text: string): number {
  return unlessThrows(() => sequenceTime(text.slice(-SEQUENCE_LENGTH))) ?? 0;
}

/**
 * Builds a sequence that queues a task next to another one, such as a step next to its workflow.
 * The timestamp comes from `earlier`, the other task's sequence. The random rest comes from `own`,
 * which keeps the ready key unique.
 */
export function sequenceWithin(earlier: string, own: string): string {
  return `${earlier.slice(0, TIME_LENGTH)}${own.slice(TIME_LENGTH)}`;
}

/**
 * Like {@link sequenceWithin}, but the step goes behind the workflows of its millisecond. So one
 * that wakes does not wait for the steps of all the others, which could use up a nearly full store.
 */
export function sequenceOfStep(earlier: string, own: string): string {
  const head = `${earlier.slice(0, TIME_LENGTH)}ZZ`;
  return `${head}${own.slice(head.length)}`;
}

/**
 * Like {@link sequenceWithin}, but the task goes before the others of its millisecond, next to the
 * other steps of the workflow `root`. So workflows that were enqueued together end one after the
 * other, instead of all advancing by one step at a time.
 */
export function sequenceByWorkflow(earlier: string, root: string, own: string): string {
  const head = `${earlier.slice(0, TIME_LENGTH)}00${encodeTime(hash(root) % 32 ** 3, 3)}`;
  return `${head}${own.slice(head.length)}`;
}

/** The lower bound of all sequences created at or after `ms`. */
export function sequenceFloor(ms: number): string {
  return encodeTime(ms, TIME_LENGTH);
}
