/**
 * An enqueue whose id or key is taken *joins* the existing task: it gets that task's handle. This
 * is refused if the task has another name, or tags that may belong to another tenant.
 */
import type { Entry, Store } from "../../store/store.ts";
import { IdTakenError } from "../define/enqueuer.ts";
import { readOr } from "../read/task-reader.ts";
import { decodeSpec } from "../records/decode.ts";
import type { SpecRecord } from "../records/records.ts";
import { mayJoin, type Tagged, TagMismatchError } from "../tags.ts";
import { readPublished } from "./published-definition.ts";

/** Marks a call whose type is assumed to have tags until it is published. Never stored. */
export const PRESUMES_TAGS: unique symbol = Symbol("presumes tags");

/** What decides whether a call may join a task with its key. */
export type TaggedCall = Tagged & { readonly [PRESUMES_TAGS]?: boolean };

/** What decides whether a call may join the task with its id. */
export type JoiningCall = Pick<SpecRecord, "id" | "name"> & TaggedCall;

/** An enqueue in a user's transaction. Its handle learns only later whether it created a task. */
export interface DepositedCall extends JoiningCall {
  /** The {@link creatorOf} the task that is the call's own. */
  readonly creator?: string;
}

type Reader = Pick<Store, "get">;

/** The unique name of the call that has created a task. Nothing changes it later. */
export function creatorOf({ call, sequence, id }: SpecRecord): string {
  return call ?? sequence ?? id;
}

/** What the handle of such an enqueue keeps. `own` is the spec of the task that it would create. */
export function depositedCall(call: SpecRecord, own: SpecRecord = call): DepositedCall {
  const { id, name, tags, definedTags } = call;
  const creator = creatorOf(own);
  return { id, name, creator, ...(tags && { tags }), ...(definedTags && { definedTags }) };
}

/**
 * Checks that the call has created the stored task, or may join it. Only the creator is compared,
 * because a worker or an edit may have changed all other fields.
 *
 * @throws IdTakenError or TagMismatchError from {@link clashWith}.
 */
export async function requireOwnTask(
  store: Reader,
  call: DepositedCall,
  existing: Entry,
): Promise<void> {
  const task = readOr(existing, decodeSpec);
  if (!task || creatorOf(task) !== call.creator) await requireSameName(store, call, existing);
}

/**
 * The error for a call that may be another tenant's. It omits the task's tags, which may name one.
 *
 * If neither call nor task knows which tags come from the definition, any tag may name the tenant,
 * so one set must contain the other. If neither does, the definition must have no tags at all.
 */
export async function tagMismatch(
  store: Reader,
  call: TaggedCall,
  task: SpecRecord,
): Promise<TagMismatchError | undefined> {
  if (mayJoin(call, task)) {
    if (tagsAgree(call, task)) return undefined;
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
  if (!mayJoin(call, task) || !tagsAgree(call, task)) throw mismatchOf(call, task);
}

function tagsAgree(call: Tagged, task: Tagged): boolean {
  const hasDefinedTags = Boolean(call.definedTags ?? task.definedTags);
  return hasDefinedTags || contains(call, task) || contains(task, call);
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

/** The error for a task whose id belongs to the spec `existing`, unless it may join that task. */
export async function clashWith(
  store: Reader,
  task: JoiningCall,
  existing: Entry,
): Promise<Error | undefined> {
  const other = readOr(existing, decodeSpec);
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
  existing: Entry,
): Promise<void> {
  const clash = await clashWith(store, task, existing);
  if (clash) throw clash;
}
