/**
 * Builds and parses the store keys of limits: their settings, their permits, and the waiting tasks.
 *
 * A limit has a name, and may count separately for each *limit key*, such as a customer. Each pair
 * `{name}/{key}` is one *semaphore*. A limit of three has the permits 0, 1 and 2 in each semaphore,
 * and a task takes a permit by creating its store key. A budget adds up costs instead, and has one
 * record for each semaphore.
 *
 * Pending tasks with the same limits and limit keys wait in one subqueue. If its first task cannot
 * start, none can, and other subqueues are not blocked. With the limits `api` and `db`, and the
 * limit keys `acme` and `eu/1`, a task waits at:
 *
 * ```
 * ready/{queue}/9/{names}/{bucket}/{keys}/{order}
 * ready/default/9/api+db/17/acme+eu~1/401J1RX…
 * ```
 *
 * - `9` is a constant, where tasks without limits have the number of their shard.
 * - In `{keys}`, `~` stands for `/`. A `#` after a limit key marks a budget that is already paid.
 *   No name or limit key contains `+` or `~`.
 * - `{bucket}` is a hash of `{keys}`, and `{order}` sorts by priority, then by age.
 */
import { hash } from "../../base/values/hash.ts";
import { type KeyRange, prefixRange } from "../../store/range.ts";
import { PREFIX } from "./families.ts";
import { priorityTextOf, type ReadyPosition, readyOrder } from "./ready-keys.ts";

/** Subqueues are spread over this many ranges: on etcd, a read costs as much as its whole range. */
export const SUBQUEUE_BUCKETS = 64;

/** The settings of all limits. */
export const LIMITS_RANGE: KeyRange = prefixRange(PREFIX.limit);

const WANTS_PREFIX = `${PREFIX.permit}/`;
const BUDGETS_PREFIX = `${PREFIX.permit}$/`;

/** All permits that are taken. */
export const PERMITS_RANGE: KeyRange = prefixRange(PREFIX.permit);

/** `limit/{name}`: the settings of a limit; absent if no app has declared it. */
export function limitSettingsKey(name: string): string {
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
  return `${WANTS_PREFIX}${permit.slice(PREFIX.permit.length)}`;
}

/** The permit in a key of {@link wantKey}; `undefined` for other keys. */
export function wantedPermit(storeKey: string): string | undefined {
  if (!storeKey.startsWith(WANTS_PREFIX)) return undefined;
  return `${PREFIX.permit}${storeKey.slice(WANTS_PREFIX.length)}`;
}

/** `permit/$/{name}/{key}`: the recent costs that count against a budget. No limit is named `$`. */
export function budgetKey(semaphore: string): string {
  return `${BUDGETS_PREFIX}${semaphore}`;
}

/** The budget's `{name}/{key}` in a key of {@link budgetKey}; `undefined` for other keys. */
export function budgetSemaphore(storeKey: string): string | undefined {
  return storeKey.startsWith(BUDGETS_PREFIX) ? storeKey.slice(BUDGETS_PREFIX.length) : undefined;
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
  const ofLimit = `${PREFIX.permit}${name}/`;
  return prefixRange(key === undefined ? ofLimit : `${ofLimit}${key}#`);
}

/** Parses `permit/{name}/{key}#{number}`; `undefined` for other store keys. */
export function parsePermitKey(
  storeKey: string,
): { semaphore: string; name: string; key: string; number: number } | undefined {
  const nameAt = PREFIX.permit.length;
  const slashAt = storeKey.indexOf("/", nameAt);
  const hashAt = storeKey.indexOf("#");
  const hasAllParts = slashAt > nameAt && hashAt > slashAt && hashAt + 1 < storeKey.length;
  if (!storeKey.startsWith(PREFIX.permit) || !hasAllParts) return undefined;
  const number = Number(storeKey.slice(hashAt + 1));
  if (!Number.isInteger(number) || number < 0) return undefined;
  const semaphore = storeKey.slice(nameAt, hashAt);
  const name = storeKey.slice(nameAt, slashAt);
  return { semaphore, name, key: storeKey.slice(slashAt + 1, hashAt), number };
}

/** The subqueue in which a task with these limits waits: `{names}/{bucket}/{keys}`. */
export function subqueueOf(limits: readonly KeyedLimit[]): string {
  const names = limits.map(({ name }) => name).join("+");
  const keys = limits.map(encodeLimitKey).join("+");
  return `${names}/${bucketText(hash(keys) % SUBQUEUE_BUCKETS)}/${keys}`;
}

/** A workflow that has paid a budget must not wait behind tasks that have yet to pay. */
function encodeLimitKey({ key = "", kind, cost }: KeyedLimit): string {
  // `limitsToPass` turns a budget that is already paid into the kind `ready` with the cost 0.
  const isPaidBudget = kind === "ready" && cost === 0;
  return `${key.replaceAll("/", "~")}${isPaidBudget ? "#" : ""}`;
}

function bucketText(bucket: number): string {
  return String(bucket).padStart(2, "0");
}

/** The prefix of the keys of all tasks in a subqueue. */
export function subqueuePrefix(queue: string, subqueue: string): string {
  return `${allSubqueuesPrefix(queue)}${subqueue}/`;
}

/** The key of a task that waits in a subqueue. */
export function subqueueKey(subqueue: string, at: ReadyPosition): string {
  return `${subqueuePrefix(at.queue, subqueue)}${priorityTextOf(at)}${at.sequence}`;
}

/** The range of the subqueue in which the task with this key waits. */
export function rangeOfOwnSubqueue(readyKey: string): KeyRange {
  return prefixRange(readyKey.slice(0, readyKey.length - readyOrder(readyKey).length));
}

/** All subqueues of a queue. */
export function allSubqueuesRange(queue: string): KeyRange {
  return prefixRange(allSubqueuesPrefix(queue));
}

/** The subqueues of a queue whose tasks have limits of these names; of one bucket, or of all. */
export function subqueuesWithLimits(queue: string, names: string, bucket?: number): KeyRange {
  const prefix = `${allSubqueuesPrefix(queue)}${names}/`;
  return prefixRange(bucket === undefined ? prefix : `${prefix}${bucketText(bucket)}/`);
}

/** Whether a pending task's key is in a subqueue: `9/` follows the name of the queue. */
export function isSubqueueKey(readyKey: string): boolean {
  return readyKey.startsWith("9/", readyKey.indexOf("/", PREFIX.ready.length) + 1);
}

/** Matches `/{bucket}/{keys}/{order}` if `{keys}` has only separators. */
const WITHOUT_KEYS = /\/\d\d\/[+#]*\/[^/]+$/;
const NAMES_SEGMENT = /^ready\/[^/]+\/9\/([^/]+)\//;
const KEYS_SEGMENT = /^ready\/[^/]+\/9\/[^/]+\/\d\d\/([^/#]*)\//;

/** Whether a pending task's key is in a subqueue whose limits all have no limit key. */
export function isInKeylessSubqueue(readyKey: string): boolean {
  return WITHOUT_KEYS.test(readyKey);
}

/** `{names}` in a subqueue's key or prefix; `undefined` for other keys. */
export function limitNamesIn(readyKey: string): string | undefined {
  return NAMES_SEGMENT.exec(readyKey)?.[1];
}

/**
 * The limit keys of a pending task, with "" for a limit without one. `undefined` outside of
 * subqueues, and if a budget is already paid.
 */
export function limitKeysIn(readyKey: string): string[] | undefined {
  return KEYS_SEGMENT.exec(readyKey)?.[1]?.replaceAll("~", "/").split("+");
}

/**
 * The limit key of the limit `name` in a subqueue's prefix: "" if that limit has no key, and
 * `undefined` if the subqueue does not have that limit.
 */
export function keyOfNamedLimit(prefix: string, name: string): string | undefined {
  const index = limitNamesIn(prefix)?.split("+").indexOf(name) ?? -1;
  return limitKeysIn(prefix.replaceAll("#", ""))?.[index];
}

function allSubqueuesPrefix(queue: string): string {
  return `${PREFIX.ready}${queue}/9/`;
}
