/**
 * The rules of a task from `collected()`: a call gives one *item*, and the handler gets a *list*.
 *
 * A spec with the flag `collected` stores a list. The definition and the spec may disagree, because
 * a deploy can come between them; {@link inputSchemaOf} covers all four cases.
 * `broker/enqueue/add-item.ts` says how lists grow.
 */
import type { StandardSchemaV1 } from "@standard-schema/spec";
import { InvalidOptionsError } from "../../base/errors.ts";
import { durationMs, TEN_YEARS_MS } from "../../base/time/duration.ts";
import { encodeJson } from "../../base/values/json.ts";
import { requireKnownKeys, shown } from "../../base/values/options.ts";
import { CLAIM_KINDS } from "../keys/claim-keys.ts";
import { isKeyText, KEY_TEXT_LENGTH_MAX, storedKey } from "../keys/key-text.ts";
import { INDEX_LAYOUT, type LayoutNeed } from "../records/meta.ts";
import type { ResolvedClaim } from "./claim.ts";
import { valueFor } from "./input-function.ts";
import { BATCH } from "./internal-members.ts";
import type { DelayOptions, TaskOptions } from "./task-options.ts";

/** Where a task keeps its {@link Collecting}. Registered, so that all copies of etask agree. */
export const COLLECTING: unique symbol = Symbol.for("etask.collecting");

/** compat(data): an older release would replace a list by the item that is to join it. */
export const COLLECTED_LAYOUT: LayoutNeed = { feature: "collected()", layout: INDEX_LAYOUT };

/** Each item rewrites its list, so lists stay small. */
export const LIST_BYTES_MAX = 65_536;

const CALL_OPTIONS = ["id", "tx", "tags"];

/** The validated options of `collected()`. */
export interface Collecting {
  readonly key: (item: never) => unknown;
  readonly waitMs: number;
  readonly size: number;
}

interface Definition extends TaskOptions {
  readonly name: string;
  readonly input?: StandardSchemaV1 | undefined;
  readonly [BATCH]?: unknown;
}

/** How a task collects its items; `undefined` for any other task. */
export function collectingOf(task: object): Collecting | undefined {
  return (task as { readonly [COLLECTING]?: Collecting })[COLLECTING];
}

/** Gives `task` the way in which `source` collects, if it does. */
export function inheritCollecting(task: object, source: object): void {
  const collecting = collectingOf(source);
  if (collecting) Object.assign(task, { [COLLECTING]: collecting });
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) for an option that cannot go with a list. */
export function checkCollecting(task: Definition): void {
  const collecting = collectingOf(task);
  if (!collecting) return;
  const refusal = (why: string) =>
    new InvalidOptionsError(`Task ${task.name} collects items, so ${why}.`);
  const claim = CLAIM_KINDS.find((kind) => task[kind] !== undefined);
  if (claim) throw refusal(`it cannot have ${claim}. To drop repeats, give each item an id`);
  if (task[BATCH]) throw refusal("it cannot be batched. Use one of collected() and batched()");
  if ([task.limit || []].flat().some(({ cost }) => typeof cost === "function")) {
    throw refusal("limit.cost cannot depend on an item. Give the cost of a list as a number");
  }
  const { expiresIn } = task;
  if (expiresIn && durationMs("expiresIn", expiresIn, 0, TEN_YEARS_MS) <= collecting.waitMs) {
    throw refusal("expiresIn must be longer than wait: both count from a list's first item");
  }
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) if the task collects. `use` is refused. */
export function refuseCollected(task: { readonly name: string }, use: string): void {
  if (!collectingOf(task)) return;
  throw new InvalidOptionsError(
    `Task ${task.name} collects the items of many calls, so it cannot be ${use}. Call its ` +
      "delay(item) instead, from a handler if need be.",
  );
}

/** The error for a call by name, or a schedule by name, of a task that collects. */
export function needsDefinition(name: string): InvalidOptionsError {
  return new InvalidOptionsError(
    `Task ${name} collects items, and only its definition knows their key. Call its ` +
      "delay(item) in an app that lists it; give a command --app FILE.",
  );
}

/**
 * Checks the options of an item's call.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) for an option that would apply to the whole list.
 */
export function checkItemCall(name: string, call: DelayOptions): void {
  const unset = Object.keys(Object(call)).filter((key) => Object(call)[key] === undefined);
  requireKnownKeys(`An item of ${name}`, call, [...new Set([...CALL_OPTIONS, ...unset])]);
  const { id } = call;
  if (id === undefined || isKeyText(id)) return;
  throw new InvalidOptionsError(
    `id must be a string of 1 to ${KEY_TEXT_LENGTH_MAX} characters; got ${shown(id)}.`,
  );
}

/** The claim of a call whose list so far is `[item]`. `parsed` is the item after its schema. */
export function claimOfItem(
  { key, waitMs: usualMs, size }: Collecting,
  item: unknown,
  parsed: unknown,
): ResolvedClaim {
  if (item === undefined) throw new InvalidOptionsError("An item must not be undefined.");
  const waitMs = isFull([item], size) ? 0 : usualMs;
  const stored = storedKey("The result of key", valueFor(key, "key", parsed));
  return { kind: "debounce", key: stored, waitMs, maxWaitMs: waitMs, payload: "first", size };
}

/** Whether a list takes no more items. */
export function isFull(items: readonly unknown[], size: number): boolean {
  return items.length >= size || encodeJson(items).byteLength >= LIST_BYTES_MAX;
}

/** Whether an input is stored as a list of items. */
interface Stored {
  readonly collected?: number | undefined;
}

/**
 * The schema that turns a stored input into that of the handler. For a task that collects, it takes
 * the result of {@link asList}.
 */
export function inputSchemaOf(task: Definition, stored: Stored): StandardSchemaV1 | undefined {
  if (!collectingOf(task)) return stored.collected ? REFUSES_LISTS : task.input;
  const schema = LIST_SCHEMAS.get(task) ?? listSchemaOf(task);
  LIST_SCHEMAS.set(task, schema);
  return schema;
}

/** A task that was stored before its type collected runs as a list of one. */
export function asList(task: Definition, stored: Stored, input: unknown): unknown {
  return collectingOf(task) && !stored.collected ? [input] : input;
}

/** What the functions for keys and tags get of a handler's input. */
export function itemsIn(task: object, input: unknown): readonly unknown[] {
  return collectingOf(task) ? (input as unknown[]) : [input];
}

type Validation = StandardSchemaV1.Result<unknown>;

const LIST_SCHEMAS = new WeakMap<Definition, StandardSchemaV1>();

/** A handler that expects one item must never get a list. */
const REFUSES_LISTS = schemaOf(() => {
  const message =
    "It is a list of items, but this code does not define the task with collected(). Retry it " +
    "with code that does, or enqueue its items with delayMany";
  return { issues: [{ message }] };
});

/** It is synchronous if the schema of the items is. */
function listSchemaOf({ input: itemSchema }: Definition): StandardSchemaV1 {
  return schemaOf((items) => {
    if (!Array.isArray(items) || items.length === 0) {
      return { issues: [{ message: "It must be a list of one or more items" }] };
    }
    if (!itemSchema) return { value: items };
    const results = items.map((item) => itemSchema["~standard"].validate(item));
    const isAsync = results.some((result) => result instanceof Promise);
    return isAsync ? Promise.all(results).then(joined) : joined(results as Validation[]);
  });
}

function joined(results: readonly Validation[]): Validation {
  const issues = results.flatMap(({ issues = [] }, index) =>
    issues.map(({ message, path = [] }) => ({ message, path: [index, ...path] })),
  );
  if (results.some((result) => result.issues)) return { issues };
  return { value: results.map((result) => Object(result).value) };
}

function schemaOf(validate: StandardSchemaV1.Props["validate"]): StandardSchemaV1 {
  return { "~standard": { version: 1, vendor: "etask", validate } };
}
