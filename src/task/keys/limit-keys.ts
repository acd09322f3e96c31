/**
 * Builds and parses the keys of limits: their settings, their permits, and the tasks that wait.
 *
 * A limit has a name, and may count separately for each *limit key*, such as a customer. Each pair
 * `{name}/{key}` is one *semaphore*. A limit of three has the *permits* 0, 1 and 2 in each
 * semaphore, and a task takes a permit by creating its key in the store. A *budget* is a limit that
 * adds up costs instead, and has one record for each semaphore.
 *
 * Pending tasks with the same limits and limit keys wait in one *subqueue*, under
 * `ready/{queue}/9/{names}/{bucket}/{keys}/{order}`. If the first task of a subqueue cannot start,
 * none of its tasks can, and other subqueues are not blocked. In that key:
 *
 * - `9` is a constant where tasks without limits have the number of their shard.
 * - `{names}` and `{keys}` are those of the task's limits, joined by `+`. A `/` in a limit key is
 *   written as `~`. No name or limit key contains `+` or `~`.
 * - `{bucket}` is a hash of `{keys}`, and `{order}` sorts by priority, then by age.
 */
import { hash } from "../../base/values/hash.ts";
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";
import { levelOf, type ReadyPosition, readyOrder } from "./ready-keys.ts";

/** Subqueues are spread over this many ranges: on etcd, a read costs as much as its whole range. */
export const SUBQUEUE_BUCKETS = 64;

/** The settings of all limits. */
export const LIMITS_RANGE: KeyRange = prefixRange(PREFIX.limit);

const PERMITS_PREFIX = PREFIX.permit;
const WANTS_PREFIX = `${PREFIX.permit}/`;
const BUDGETS_PREFIX = `${PREFIX.permit}$/`;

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
 * `permit//{name}/{key}#{number}`: asks the idle task (`when: "idle"`) that holds this permit to
 * return it, because a regular task waits for it. No limit has an empty name, so this cannot be the
 * key of a permit.
 */
export function wantKey(permit: string): string {
  return `${WANTS_PREFIX}${permit.slice(PERMITS_PREFIX.length)}`;
}

/** The permit in a key of {@link wantKey}; `undefined` for other keys. */
export function wantedPermit(key: string): string | undefined {
  return key.startsWith(WANTS_PREFIX)
    ? `${PERMITS_PREFIX}${key.slice(WANTS_PREFIX.length)}`
    : undefined;
}

/** `permit/$/{name}/{key}`: the recent costs that count against a budget. No limit is named `$`. */
export function budgetKey(semaphore: string): string {
  return `${BUDGETS_PREFIX}${semaphore}`;
}

/** The budget's `{name}/{key}` in a key of {@link budgetKey}; `undefined` for other keys. */
export function budgetSemaphore(key: string): string | undefined {
  return key.startsWith(BUDGETS_PREFIX) ? key.slice(BUDGETS_PREFIX.length) : undefined;
}

/** The records of a budget, for all its limit keys. */
export function budgetRange(name: string): KeyRange {
  return prefixRange(budgetKey(semaphoreOf({ name })));
}

/**
 * `held/{id}#{permit}`: the permit stays taken after this task has ended, as while its call to an
 * agent may still run; see `broker/limits/held-permits.ts`.
 */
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
  const hashAt = key.indexOf("#");
  const slash = key.indexOf("/", PERMITS_PREFIX.length);
  const isPermit =
    key.startsWith(PERMITS_PREFIX) && slash > PERMITS_PREFIX.length && hashAt > slash;
  const number = isPermit && hashAt + 1 < key.length ? Number(key.slice(hashAt + 1)) : -1;
  if (!Number.isInteger(number) || number < 0) return undefined;
  const semaphore = key.slice(PERMITS_PREFIX.length, hashAt);
  const name = key.slice(PERMITS_PREFIX.length, slash);
  return { semaphore, name, key: key.slice(slash + 1, hashAt), number };
}

/** The subqueue in which a task with these limits waits: `{names}/{bucket}/{keys}`. */
export function subqueueOf(limits: readonly KeyedLimit[]): string {
  const names = limits.map(({ name }) => name).join("+");
  const keys = limits.map(subqueuePart).join("+");
  return `${names}/${bucketText(hash(keys) % SUBQUEUE_BUCKETS)}/${keys}`;
}

/**
 * One limit's share of `{keys}`. Once a workflow has been charged to a budget, that limit is
 * rewritten to the kind `ready` with a cost of 0. Its key then gets a `#`, which puts the workflow
 * into a separate subqueue, so that it does not wait behind tasks that still have to be charged.
 */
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
  const prefix = `${subqueuesPrefix(queue)}${names}/`;
  return prefixRange(bucket === undefined ? prefix : `${prefix}${bucketText(bucket)}/`);
}

/** Whether a pending task's key is in a subqueue: `9/` follows the name of the queue. */
export function isSubqueueKey(key: string): boolean {
  return key.startsWith("9/", key.indexOf("/", PREFIX.ready.length) + 1);
}

/** Whether a pending task's key is in a subqueue whose limits all have no limit key. */
export function isInKeylessSubqueue(key: string): boolean {
  return /\/\d\d\/[+#]*\/[^/]+$/.test(key);
}

/** The joined names of the limits in a subqueue's key or prefix; `undefined` for other keys. */
export function limitNamesIn(key: string): string | undefined {
  return /^ready\/[^/]+\/9\/([^/]+)\//.exec(key)?.[1];
}

/**
 * Given the store key of a pending task, the limit key of each of its limits, or "" for a limit
 * without one. `undefined` outside of subqueues, and if `{keys}` has the `#` of a charged workflow.
 */
export function limitKeysIn(key: string): string[] | undefined {
  const keys = /^ready\/[^/]+\/9\/[^/]+\/\d\d\/([^/#]*)\//.exec(key)?.[1];
  return keys?.replaceAll("~", "/").split("+");
}

/**
 * The limit key of the limit `name` in a subqueue's prefix: "" if that limit has no key, and
 * `undefined` if the subqueue does not have that limit.
 */
export function limitKeyIn(subqueue: string, name: string): string | undefined {
  const at = limitNamesIn(subqueue)?.split("+").indexOf(name) ?? -1;
  return limitKeysIn(subqueue.replaceAll("#", ""))?.[at];
}

function subqueuesPrefix(queue: string): string {
  return `${PREFIX.ready}${queue}/9/`;
}
