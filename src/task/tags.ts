/**
 * Validates and combines *tags*: strings that say what a task is about, such as `tenant:acme`. A
 * task gets them from its parent, from its definition, and from the enqueue (the *call*), and never
 * loses one. In the stored fields:
 *
 * - `tags` has all of them, and its first `parentTags` are inherited;
 * - `definedTags` are those from the definition, and `inputTags` says that they depend on the
 *   input.
 *
 * A call whose id or `unique` key is already in use *joins* the existing task instead of creating
 * one. The definition's tags decide whether it may, so that one tenant never gets another's task.
 */
import { EtaskError, InvalidOptionsError, messageOf } from "../base/errors.ts";
import { shown } from "../base/values/options.ts";
import { hasCallersId } from "./records/position.ts";
import type { SpecRecord, TaskSettings } from "./records/records.ts";

const TAGS_MAX = 8;
const TAG_LENGTH_MAX = 200;

/** The tags of a definition: a list, or a function of the validated input. */
export type TagsOption<In = never> = readonly string[] | ((input: In) => readonly string[]);

/** The tags of a task or a call, and where they came from. */
export type Tagged = Pick<TaskSettings, "tags" | "definedTags" | "inputTags" | "parentTags">;

/** A call or a new input has other tags than the task that it would change. Nothing was written. */
export class TagMismatchError extends EtaskError {
  readonly code = "TAG_MISMATCH";
}

function isTag(given: unknown): given is string {
  if (typeof given !== "string" || given === "") return false;
  if (given.length <= TAG_LENGTH_MAX) return true;
  // The limit counts code points, each of which may take two UTF-16 units.
  return given.length <= 2 * TAG_LENGTH_MAX && [...given].length <= TAG_LENGTH_MAX;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless it is a tag. */
export function requireTag(given: unknown, option = "tag"): string {
  if (isTag(given)) return given;
  throw new InvalidOptionsError(
    `${option} must be a string of 1 to ${TAG_LENGTH_MAX} characters, such as "tenant:acme"; ` +
      `got ${shown(given)}.`,
  );
}

/**
 * Validates a list of tags, and copies it without repetitions. `of` is added to the option's name
 * in messages, as in `" of task send"`.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`)
 */
export function requireTags(given: unknown, of = ""): readonly string[] {
  if (!Array.isArray(given)) {
    throw new InvalidOptionsError(
      `tags${of} must be a list of strings, such as ["tenant:acme"]; got ${shown(given)}.`,
    );
  }
  const wrong = given.findIndex((tag) => !isTag(tag));
  if (wrong >= 0) requireTag(given[wrong], `tags[${wrong}]${of}`);
  const tags = [...new Set<string>(given)];
  requireTagCount(tags);
  return tags;
}

function requireTagCount(tags: readonly string[]): void {
  if (tags.length <= TAGS_MAX) return;
  throw new InvalidOptionsError(
    `A task can have at most ${TAGS_MAX} tags, including those of its definition and of ` +
      `middleware; got ${tags.length}, and the ninth is ${shown(tags[TAGS_MAX])}. Remove some, ` +
      "or move them to headers.",
  );
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) unless a definition can have these tags. */
export function checkTagsOption(given: TagsOption): void {
  if (tagsFollowInput(given)) return;
  if (!Array.isArray(given)) {
    throw new InvalidOptionsError(
      'tags must be a function of the input, as in ({ tenant }) => ["tenant:" + tenant], or a ' +
        `list of strings that every task gets; got ${shown(given)}.`,
    );
  }
  requireTags(given);
}

/** Whether the tags can only be computed from an input. */
export function tagsFollowInput(tags: TagsOption | undefined): boolean {
  return typeof tags === "function";
}

/** The tags that a definition gives an input. @throws InvalidOptionsError (`INVALID_OPTIONS`) */
export function tagsOfDefinition(
  { name, tags }: { readonly name: string; readonly tags?: TagsOption | undefined },
  input: unknown,
): Tagged | undefined {
  if (tags === undefined) return undefined;
  let given: unknown = tags;
  try {
    if (typeof tags === "function") given = tags(input as never);
  } catch (cause) {
    const message = `The tags function of task ${name} threw: ${messageOf(cause)}`;
    throw new InvalidOptionsError(message, { cause });
  }
  // An async function is refused below, and its rejection must not end the process.
  if (given instanceof Promise) given.catch(() => {});
  const definedTags = requireTags(given, ` of task ${name}`);
  return { tags: definedTags, definedTags, ...(tagsFollowInput(tags) && { inputTags: 1 }) };
}

/**
 * Adds tags. Those of the parent come first, and then those of the definition.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) if they become too many.
 */
export function withTags<T extends Tagged>(task: T, added: Tagged | undefined): T {
  if (!added?.tags) return task;
  const { tags: had = [], parentTags = 0 } = task;
  const first = [...had.slice(0, parentTags), ...(added.definedTags ?? [])];
  const tags = [...new Set([...first, ...had, ...added.tags])];
  requireTagCount(tags.slice(parentTags));
  return { ...task, ...added, tags };
}

/** Adds the tags of a step's workflow, which do not count towards its limit. */
export function withParentTags<T extends Tagged>(step: T, { tags = [] }: Tagged): T {
  if (tags.length === 0) return step;
  return { ...step, tags: [...new Set([...tags, ...(step.tags ?? [])])], parentTags: tags.length };
}

/** The tags that a task has not inherited. */
export function ownTags({ tags = [], parentTags = 0 }: Tagged): readonly string[] {
  return tags.slice(parentTags);
}

/** A task's tags after a call has replaced its input: its own, and the call's that fit. */
export function tagsAfter(task: Tagged, call: Tagged): Tagged {
  if (!task.tags && !call.tags) return {};
  const { definedTags, inputTags } = task.definedTags ? task : call;
  const all = new Set([...(task.tags ?? []), ...(call.tags ?? [])]);
  const tags = [...all].slice(0, (task.parentTags ?? 0) + TAGS_MAX);
  return { tags, ...(definedTags && { definedTags }), ...(inputTags && { inputTags }) };
}

/**
 * Whether a call may join a task: each must have all tags that the other got from its definition. A
 * task without tags may have been enqueued before its definition had any, so it accepts every call.
 * This is only the first check of a join; `tagMismatch` has the rest.
 */
export function mayJoin(call: Tagged, task: Tagged): boolean {
  const covers = ({ tags }: Tagged, { definedTags = [] }: Tagged) =>
    definedTags.every((tag) => tags?.includes(tag));
  return !task.tags || (covers(call, task) && covers(task, call));
}

/** Whether a task may be one tenant's, although another tenant has chosen the same id. */
export function hasTagsAndChosenId(spec: SpecRecord): boolean {
  return (spec.tags ?? []).length > 0 && hasCallersId(spec);
}

/** Whether two tasks or calls have exactly the same tags, in any order. */
export function hasSameTags(one: Tagged, other: Tagged): boolean {
  return new Set(one.tags).symmetricDifference(new Set(other.tags)).size === 0;
}

/** Whether a tag has the form of those that the chat handler gives to the turns of a chat. */
export function isChatTag(tag: string): boolean {
  return /^chat:[\da-f]{32}$/.test(tag);
}
