/** Decides whether a call may join the task that has its id or key. */
import type { Entry, Store } from "../../store/store.ts";
import { IdTakenError } from "../define/enqueuer.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeSpec } from "../records/decode.ts";
import type { SpecRecord } from "../records/records.ts";
import { mayJoin, type Tagged, TagMismatchError } from "../tags.ts";
import { readPublished } from "./published-definition.ts";

/** Marks a call whose type counts as having tags until it is published. It is never stored. */
export const PRESUMES_TAGS: unique symbol = Symbol("presumes tags");

/** What decides whether a call may join a task with its key. */
export type TaggedCall = Tagged & { readonly [PRESUMES_TAGS]?: boolean };

/** What decides whether a call may join the task with its id. */
export type JoiningCall = Pick<SpecRecord, "id" | "name"> & TaggedCall;

/** A call in a transaction, of which its handle has to find out what has become. */
export interface DepositedCall extends JoiningCall {
  /** The {@link creatorOf} the task that is the call's own. */
  readonly creator?: string;
}

type Reader = Pick<Store, "get">;

/** The unique name of the call that has created a task. Nothing changes it later. */
export function creatorOf({ call, sequence, id }: SpecRecord): string {
  return call ?? sequence ?? id;
}

/** What a handle keeps of a call whose task is to have the creator of `own`. */
export function depositedCall(call: SpecRecord, own: SpecRecord = call): DepositedCall {
  const { id, name, tags, definedTags } = call;
  const creator = creatorOf(own);
  return { id, name, creator, ...(tags && { tags }), ...(definedTags && { definedTags }) };
}

/**
 * A call's own task is known by its creator, because a worker or an edit may have changed all else.
 * Only a task of another call is judged as a join.
 *
 * @throws IdTakenError or TagMismatchError from {@link clashWith}.
 */
export async function requireOwnTask(
  store: Reader,
  call: DepositedCall,
  there: Entry,
): Promise<void> {
  const task = readOr(there, decodeSpec);
  if (!task || creatorOf(task) !== call.creator) await requireSameName(store, call, there);
}

/**
 * The error for a call that may be another tenant's. It omits the task's tags, which may name one.
 *
 * If neither has the tags of the definition, any tag may be the tenant's, so one set must contain
 * the other. Only if it does not is the store asked whether the definition has tags at all.
 */
export async function tagMismatch(
  store: Reader,
  call: TaggedCall,
  task: SpecRecord,
): Promise<TagMismatchError | undefined> {
  if (mayJoin(call, task)) {
    const isKnown = call.definedTags ?? task.definedTags;
    if (isKnown || contains(call, task) || contains(task, call)) return undefined;
    const published = await readPublished(store, task.name);
    if (!(published ? published.tags : call[PRESUMES_TAGS])) return undefined;
  }
  return mismatchOf(call, task);
}

/**
 * A cancel cannot be undone, so here any tag may be the tenant's even if the definition has none.
 *
 * @throws TagMismatchError (`TAG_MISMATCH`) if the call may not replace the task.
 */
export function requireReplaceable(call: Tagged, task: SpecRecord): void {
  const isKnown = call.definedTags ?? task.definedTags;
  const isSame = mayJoin(call, task) && (isKnown || contains(call, task) || contains(task, call));
  if (!isSame) throw mismatchOf(call, task);
}

function mismatchOf(call: Tagged, task: SpecRecord): TagMismatchError {
  return new TagMismatchError(
    `Task ${task.id} has the same id or key as this call, but other tags than ` +
      `${JSON.stringify(call.tags ?? [])}. Nothing was enqueued. Make the tenant part of the id ` +
      "or key. A call by name must pass the tags of the definition.",
  );
}

function contains({ tags: all = [] }: Tagged, { tags = [] }: Tagged): boolean {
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

/** The error for a task whose id belongs to the spec `there`, unless it may join that. */
export async function clashWith(
  store: Reader,
  task: JoiningCall,
  there: Entry,
): Promise<Error | undefined> {
  const other = readOr(there, decodeSpec);
  if (!other) return undefined;
  return other.name === task.name
    ? tagMismatch(store, task, other)
    : idTakenError(task, other.name);
}

/** The error for a task whose id belongs to a task with the name `other`. */
export function idTakenError({ id, name }: JoiningCall, other: string): IdTakenError {
  return new IdTakenError(
    `ID ${id} is already used by task ${other}; ${name} was not enqueued. Use a distinct ` +
      `id, such as ${name}/${id}.`,
  );
}

/** @throws IdTakenError or TagMismatchError from {@link clashWith}. */
export async function requireSameName(
  store: Reader,
  task: JoiningCall,
  there: Entry,
): Promise<void> {
  const clash = await clashWith(store, task, there);
  if (clash) throw clash;
}
