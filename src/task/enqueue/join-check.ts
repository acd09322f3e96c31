/**
 * Checks that an enqueue may *join* an existing task. A call whose id is taken, or whose `unique`,
 * `throttle` or `debounce` key is, creates nothing and gets the existing task's handle. That is
 * refused in three cases:
 *
 * - The task has another name, so the caller would wait for a different kind of work.
 * - The task's tags differ in a way that suggests another tenant, whose result the caller must not
 *   get. Tenants are normally named by the tags that come from the definition (`definedTags`).
 * - The call has the task's id, but another input and other tags. So it does not repeat the first
 *   call, and any of those tags may be a tenant's.
 */
import { isDeepStrictEqual } from "node:util";
import type { Entry, Store } from "../../store/store.ts";
import { IdTakenError } from "../define/enqueuer.ts";
import { readOr } from "../read/task-reader.ts";
import { loopRound } from "../records/current.ts";
import { decodeSpec } from "../records/decode.ts";
import type { SpecRecord } from "../records/records.ts";
import { mayJoin, type Tagged, TagMismatchError } from "../tags.ts";
import { readPublished } from "./published-definition.ts";

/**
 * Set on a call by name to assume that its definition has tags, as long as no worker has published
 * the definition. It is a symbol, so it is never stored.
 */
export const PRESUMES_TAGS: unique symbol = Symbol("presumes tags");

/** What decides whether a call may join a task with its key. */
export type TaggedCall = Tagged & { readonly [PRESUMES_TAGS]?: boolean };

/** What decides whether a call may join the task with its id. */
export type JoiningCall = Pick<SpecRecord, "id" | "name" | "input" | "ownWorker"> & TaggedCall;

/**
 * An enqueue inside a user's database transaction, which reaches the store only after the commit.
 * So its handle learns only later whether the call has created a task.
 */
export interface CallInTransaction extends JoiningCall {
  /** What {@link creatorOf} returns for the stored task if that is the task this call expects. */
  readonly creator?: string;
}

type Reader = Pick<Store, "get">;

/** A unique id of the call that has created a task. It stays the same when the task is edited. */
export function creatorOf({ call, sequence, id }: SpecRecord): string {
  return call ?? sequence ?? id;
}

/**
 * What the handle of an enqueue in a transaction must remember in order to check its task later.
 * `own` is the spec of the task that the call expects to find: by default, the one it creates.
 */
export function callInTransaction(call: SpecRecord, own: SpecRecord = call): CallInTransaction {
  const { id, name, tags, definedTags, input, ownWorker } = call;
  const known = { id, name, creator: creatorOf(own), ...(tags && { tags }) };
  if (definedTags) return { ...known, definedTags };
  // The handle holds on to the input only if `isOtherWork` may compare it.
  return tags ? { ...known, input, ...(ownWorker && { ownWorker }) } : known;
}

/**
 * Checks that the stored task with the call's id was created by this call, or that the call may
 * join it. Only the creator is compared, because a worker or an edit may have changed all other
 * fields.
 *
 * @throws IdTakenError or TagMismatchError from {@link clashWith}.
 */
export async function requireOwnTask(
  store: Reader,
  call: CallInTransaction,
  existing: Entry,
): Promise<void> {
  const task = readOr(existing, decodeSpec);
  if (!task || creatorOf(task) !== call.creator) await requireNoClash(store, call, existing);
}

/**
 * Returns an error if the call may belong to another tenant than the task, and else `undefined`.
 * With `*` for a tag that is known to come from the definition:
 *
 * | call | task | may join |
 * |---|---|---|
 * | `acme*`, `urgent` | `acme*` | yes: each has the other's tags from the definition |
 * | `acme*` | `globex*` | no |
 * | `acme`, `urgent` | `acme` | yes: any tag may be the tenant's, but one side has all of them |
 * | `acme` | `globex` | only if the definition that workers have published has no tags |
 */
export async function tagMismatch(
  store: Reader,
  call: TaggedCall,
  task: SpecRecord,
): Promise<TagMismatchError | undefined> {
  if (!mayJoin(call, task)) return mismatchOf(call, task);
  if (!mayHideTenants(call, task)) return undefined;
  const published = await readPublished(store, task.name);
  const definitionHasTags = published ? published.tags : call[PRESUMES_TAGS];
  return definitionHasTags ? mismatchOf(call, task) : undefined;
}

/** Like {@link tagMismatch}, for a call that has the task's id. */
export async function tagMismatchById(
  store: Reader,
  call: JoiningCall,
  task: SpecRecord,
): Promise<TagMismatchError | undefined> {
  return isOtherWork(call, task) ? mismatchOf(call, task) : tagMismatch(store, call, task);
}

/**
 * Whether both the tags and the input differ. One of them alone is usual in a repeated call, as
 * when a webhook is redelivered, or two sources report one payment. An input that is still encoded
 * counts as different, so that the call's work is not dropped.
 */
function isOtherWork(call: JoiningCall, task: SpecRecord): boolean {
  // A layer wraps each input anew, and a task that has looped no longer has its first input.
  if (!mayHideTenants(call, task) || call.ownWorker || loopRound(task) > 1) return false;
  return !isDeepStrictEqual(call.input, task.input);
}

/**
 * Checks that a call with `unique.replace` may cancel this task. That is stricter than a join: a
 * cancel cannot be undone, so any tag may be the tenant's, even if the definition has no tags.
 *
 * @throws TagMismatchError (`TAG_MISMATCH`) if the call may not replace the task.
 */
export function requireReplaceable(call: Tagged, task: SpecRecord): void {
  if (!mayJoin(call, task) || mayHideTenants(call, task)) throw mismatchOf(call, task);
}

/** Whether each side has a tag that the other lacks. Any such tag may name a tenant. */
export function haveOtherTags(call: Tagged, task: Tagged): boolean {
  return !hasAllTagsOf(call, task) && !hasAllTagsOf(task, call);
}

/** Whether each side has a tag that the other lacks, and neither knows its definition's tags. */
function mayHideTenants(call: Tagged, task: Tagged): boolean {
  if (call.definedTags ?? task.definedTags) return false;
  return haveOtherTags(call, task);
}

/** The message omits the task's tags, because they may name another tenant. */
function mismatchOf(call: Tagged, task: SpecRecord): TagMismatchError {
  return new TagMismatchError(
    `Task ${task.id} has the same id or key as this call, but other tags than ` +
      `${JSON.stringify(call.tags ?? [])}. Nothing was enqueued. Make the tenant part of the id ` +
      "or key. A call by name must pass the tags of the definition.",
  );
}

function hasAllTagsOf({ tags: all = [] }: Tagged, { tags = [] }: Tagged): boolean {
  return tags.every((tag) => all.includes(tag));
}

/** @throws TagMismatchError (`TAG_MISMATCH`) from {@link tagMismatch}. */
export async function requireSameTags(
  store: Reader,
  call: TaggedCall,
  task: SpecRecord,
): Promise<void> {
  const mismatch = await tagMismatch(store, call, task);
  if (mismatch) throw mismatch;
}

/** Why a call may not join the stored task with its id; `undefined` if it may. */
export async function clashWith(
  store: Reader,
  call: JoiningCall,
  existing: Entry,
): Promise<Error | undefined> {
  const task = readOr(existing, decodeSpec);
  if (!task) return undefined;
  if (task.name !== call.name) return idTakenError(call, task.name);
  return tagMismatchById(store, call, task);
}

/** The error for a call whose id belongs to a task with the name `other`. */
export function idTakenError({ id, name }: JoiningCall, other: string): IdTakenError {
  return new IdTakenError(
    `ID ${id} is already used by task ${other}; ${name} was not enqueued. Use a distinct ` +
      `id, such as ${name}/${id}.`,
  );
}

/** @throws IdTakenError or TagMismatchError from {@link clashWith}. */
export async function requireNoClash(
  store: Reader,
  call: JoiningCall,
  existing: Entry,
): Promise<void> {
  const clash = await clashWith(store, call, existing);
  if (clash) throw clash;
}
