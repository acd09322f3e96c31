/**
 * The keys of limits.
 *
 * A task waits in one subqueue with all tasks that have the same limits:
 * `ready/{queue}/9/{names}/ {bucket}/{keys}/{order}`. If the first task of a subqueue cannot start,
 * none of its tasks can, and other subqueues are not blocked. The names and keys of several limits
 * are joined by `+`, and a `/` in a key is written as `~`; no name or key contains either.
 */
import { hash } from "../../base/values/hash.ts";
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";
import { levelOf, type ReadyPosition, readyOrder } from "./ready-keys.ts";

/** Subqueues are spread over this many ranges: on etcd, a read costs as much as its whole range. */
export const SUBQUEUE_BUCKETS = 64;

/** The settings of all limits. */
export const LIMITS_RANGE: KeyRange = prefixRange(PREFIX.limit);

const PERMITS = PREFIX.permit;
const WANTS = `${PREFIX.permit}/`;
const BUDGETS = `${PREFIX.permit}$/`;

/** All permits that are taken. */
export const PERMITS_RANGE: KeyRange = prefixRange(PREFIX.permit);

/** `limit/{name}`: the settings of a limit; absent if no app has declared it. */
export function limitKey(name: string): string {
  return `${PREFIX.limit}${name}`;
}

/** The fields of a limit that appear in keys. */
interface KeyedLimit {
  readonly name: string;
  readonly key?: string | undefined;
  readonly kind?: string;
  readonly cost?: number | undefined;
}

/** The semaphore to which a limit's permits belong: `{name}/{key}`. */
export function semaphoreOf({ name, key = "" }: Pick<KeyedLimit, "name" | "key">): string {
  return `${name}/${key}`;
}

/** `permit/{name}/{key}#{number}`: exists while this permit is taken. */
export function permitKey(semaphore: string, number: number): string {
  return `${PREFIX.permit}${semaphore}#${number}`;
}

/**
 * `permit//{name}/{key}#{number}`: exists while tasks that are not idle wait for this permit, which
 * an idle task must return. No limit has an empty name, so no permit has such a key.
 */
export function wantKey(permit: string): string {
  return `${WANTS}${permit.slice(PERMITS.length)}`;
}

/** The permit in a key of {@link wantKey}; `undefined` for other keys. */
export function wantedPermit(key: string): string | undefined {
  return key.startsWith(WANTS) ? `${PERMITS}${key.slice(WANTS.length)}` : undefined;
}

/** `permit/$/{name}/{key}`: the costs that count for a budget. No limit has the name `$`. */
export function budgetKey(semaphore: string): string {
  return `${BUDGETS}${semaphore}`;
}

/** The budget's `{name}/{key}` in a key of {@link budgetKey}; `undefined` for other keys. */
export function budgetSemaphore(key: string): string | undefined {
  return key.startsWith(BUDGETS) ? key.slice(BUDGETS.length) : undefined;
}

/** The records of all keys of a budget. */
export function budgetRange(name: string): KeyRange {
  return prefixRange(budgetKey(semaphoreOf({ name })));
}

/** `held/{id}#{permit}`: the permit outlasts this task; see `broker/limits/held-permits.ts`. */
export function heldKey({ id, permit }: { readonly id: string; readonly permit: string }): string {
  return `${PREFIX.held}${id}#${permit}`;
}

/** The held permits of the tasks whose ids begin with `prefix`. */
export function heldRange(prefix: string): KeyRange {
  return prefixRange(`${PREFIX.held}${prefix}`);
}

/** The permits of one semaphore, or of all semaphores of a limit. */
export function permitRange({ name, key }: { name: string; key?: string | undefined }): KeyRange {
  return prefixRange(
    key === undefined ? `${PREFIX.permit}${name}/` : `${PREFIX.permit}${name}/${key}#`,
  );
}

/** Parses a permit's key; `undefined` for other keys. */
export function parsePermitKey(
  key: string,
): { semaphore: string; name: string; key: string; number: number } | undefined {
  const split = key.indexOf("#");
  const slash = key.indexOf("/", PERMITS.length);
  const isOurs = key.startsWith(PERMITS) && slash > PERMITS.length && split > slash;
  const number = isOurs && split + 1 < key.length ? Number(key.slice(split + 1)) : -1;
  if (!Number.isInteger(number) || number < 0) return undefined;
  const semaphore = key.slice(PERMITS.length, split);
  const name = key.slice(PERMITS.length, slash);
  return { semaphore, name, key: key.slice(slash + 1, split), number };
}

/** The subqueue in which a task with these limits waits: `{names}/{bucket}/{keys}`. */
export function subqueueOf(limits: readonly KeyedLimit[]): string {
  const names = limits.map(({ name }) => name).join("+");
  const keys = limits.map(subqueuePart).join("+");
  return `${names}/${bucketText(hash(keys) % SUBQUEUE_BUCKETS)}/${keys}`;
}

/** A workflow that has paid its budget gets `#`, so it does not wait behind tasks that have not. */
function subqueuePart({ key = "", kind, cost }: KeyedLimit): string {
  return `${key.replaceAll("/", "~")}${kind === "ready" && cost === 0 ? "#" : ""}`;
}

function bucketText(bucket: number): string {
  return String(bucket).padStart(2, "0");
}

/** The prefix of the keys of all tasks in a subqueue. */
export function subqueuePrefix(queue: string, subqueue: string): string {
  return `${subqueuesPrefix(queue)}${subqueue}/`;
}

/** The key of a task that waits in a subqueue. */
export function subqueueKey(subqueue: string, at: ReadyPosition): string {
  return `${subqueuePrefix(at.queue, subqueue)}${levelOf(at)}${at.sequence}`;
}

/** The range of the subqueue in which the task with this key waits. */
export function subqueueRange(key: string): KeyRange {
  return prefixRange(key.slice(0, key.length - readyOrder(key).length));
}

/** All subqueues of a queue. */
export function subqueuesRange(queue: string): KeyRange {
  return prefixRange(subqueuesPrefix(queue));
}

/** The subqueues of a queue whose tasks have limits of these names; of one bucket, or of all. */
export function subqueuesOf(queue: string, names: string, bucket?: number): KeyRange {
  const of = `${subqueuesPrefix(queue)}${names}/`;
  return prefixRange(bucket === undefined ? of : `${of}${bucketText(bucket)}/`);
}

/** Whether a waiting task's key is in a subqueue. */
export function isSubqueueKey(key: string): boolean {
  return key.startsWith("9/", key.indexOf("/", PREFIX.ready.length) + 1);
}

/** Whether a waiting task's key is in a subqueue whose limits have no keys. */
export function isInKeylessSubqueue(key: string): boolean {
  return /\/\d\d\/[+#]*\/[^/]+$/.test(key);
}

/** The joined names of the limits in a subqueue's key or prefix; `undefined` for other keys. */
export function limitNamesIn(key: string): string | undefined {
  return /^ready\/[^/]+\/9\/([^/]+)\//.exec(key)?.[1];
}

/**
 * The key of each limit in a waiting task's key, or "" where it has none; `undefined` for keys
 * outside of subqueues, and for workflows that have paid a budget.
 */
export function limitKeysIn(key: string): string[] | undefined {
  const keys = /^ready\/[^/]+\/9\/[^/]+\/\d\d\/([^/#]*)\//.exec(key)?.[1];
  return keys?.replaceAll("~", "/").split("+");
}

/** The key of the limit `name` in a subqueue, or "" if it has none; else `undefined`. */
export function limitKeyIn(subqueue: string, name: string): string | undefined {
  const at = limitNamesIn(subqueue)?.split("+").indexOf(name) ?? -1;
  return limitKeysIn(subqueue.replaceAll("#", ""))?.[at];
}

function subqueuesPrefix(queue: string): string {
  return `${PREFIX.ready}${queue}/9/`;
}
