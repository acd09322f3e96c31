/**
 * Runs one operation of the HTTP API, such as `tasks.retry`, on behalf of a user (the `visitor`).
 * It checks the user's rights and the input, records the user as the author (`by`), bounds the size
 * of bulk changes, runs the operation, and redacts the result.
 */

import type { App } from "../app/app.ts";
import type { InputFields } from "../app/operations/field.ts";
import { takesLimits } from "../app/operations/fields.ts";
import { newLimitOf } from "../app/operations/new-limits.ts";
import {
  fieldsOf,
  knownInput,
  type Operation,
  type OperationInput,
  withAuthor,
} from "../app/operations/operation.ts";
import { OPERATIONS } from "../app/operations/table.ts";
import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { systemClock } from "../base/time/clock.ts";
import { requireInteger, shown } from "../base/values/options.ts";
import { CLAIM_KINDS } from "../task/keys/claim-keys.ts";
import { kindsKnownTo, readWorkers } from "../task/read/live-workers.ts";
import { requireRight, type Visitor } from "./access.ts";
import { hidesScheduleInput, type Redaction } from "./redaction.ts";
import { Forbidden, NotFound } from "./refusal.ts";

/** Most tasks that one request changes, so that the user sees the progress and can stop. */
export const CHANGED_MAX = 1_000;

/** Who asks for an operation, and of which app. */
export interface Requester extends Redaction {
  readonly app: App;
  readonly visitor: Visitor;
  readonly signal?: AbortSignal;
  /** A change of many tasks covers only those that matched at this revision. */
  readonly asOf?: number | undefined;
  /** A ULID. All enqueues or triggers with the same one create one task. */
  readonly requestId?: string | undefined;
  /** For a retry: the keys of the warnings that the user has accepted. */
  readonly accepted?: readonly string[] | undefined;
}

/** @throws NotFound */
export function operationNamed(name: string): Operation {
  if (Object.hasOwn(OPERATIONS, name)) return OPERATIONS[name] as Operation;
  throw new NotFound(`There is no api/${name}. For the list of operations, get api/openapi.json.`);
}

const AUTHOR_LENGTH_MAX = 100;

/** @throws Forbidden, and what the operation throws. */
export async function runOperation<Result>(
  requester: Requester,
  name: string,
  given: unknown,
): Promise<Result> {
  const { app, visitor, signal, asOf, requestId, accepted } = requester;
  const operation = operationNamed(name);
  requireRight(visitor, operation.right);
  const { redact: redactResult } = operation;
  if (redactResult === false && requester.mayHideData) {
    throw new Forbidden(`${name} cannot hide payloads from you. Use tasks.get or tasks.list.`);
  }
  const fields = fieldsOf(operation);
  requireBoundedLists(fields, Object(given));
  const checked = knownInput(name, operation, given);
  // An operation on tasks always gets an author, at worst "anonymous".
  const input = { ...withAuthor(name, operation, checked, (by) => authorOf(visitor.user, by)) };
  requireFieldRights(visitor, fields, input);
  // An enqueue that replaces a task cancels that task.
  if (operation.right === "enqueue" && mayReplace(app, input)) requireRight(visitor, "cancel");
  if (takesLimits(operation) && !visitor.rights.has("configure")) {
    await requireStoredLimits(app, input);
  }
  // Any other operation gets an author only if the user has a name.
  if ("by" in fields && visitor.user !== undefined) input.by = authorOf(visitor.user, input.by);
  const isBulkChange = "dryRun" in fields && "limit" in fields;
  if (isBulkChange)
    input.limit = requireInteger("limit", input.limit ?? CHANGED_MAX, 1, CHANGED_MAX);
  const run = (more: OperationInput = {}) =>
    operation.run(app, { ...input, ...more } as never, {
      clock: systemClock,
      asOf,
      ...(signal && { signal }),
      ...(requestId && { requestId }),
      ...(accepted && { accepted }),
      ...(requester.mayHideData && { redact: requester.redact }),
    });
  if (requester.hasCustomRedact) await requireVisibleInputs(requester, input, run);
  if (name === "schedules.edit") await requireVisibleScheduleInput(requester, input);
  const result = await run();
  return (redactResult ? redactResult(result as never, requester.redact) : result) as Result;
}

function requireBoundedLists(fields: InputFields, given: OperationInput): void {
  for (const [name, { itemsMax }] of Object.entries(fields)) {
    const list = given[name];
    if (itemsMax === undefined || !Array.isArray(list) || list.length <= itemsMax) continue;
    throw new InvalidOptionsError(
      `${name} must have at most ${itemsMax} entries; got ${list.length}. Send several requests.`,
    );
  }
}

function requireFieldRights(visitor: Visitor, fields: InputFields, input: OperationInput): void {
  for (const name of Object.keys(input)) {
    const { right, fields: inner } = fields[name] ?? {};
    if (right) requireRight(visitor, right);
    if (!inner) continue;
    for (const each of [input[name]].flat()) requireFieldRights(visitor, inner, Object(each));
  }
}

/** Whether an enqueue has `unique.replace`, from the request or from the task's definition. */
function mayReplace({ registry }: App, input: OperationInput): boolean {
  // A plain key is a string, which has a method `replace`.
  const replaces = (unique: unknown) => typeof unique === "object" && Object(unique).replace;
  const definition = typeof input.name === "string" ? registry.find(input.name) : undefined;
  // A bulk enqueue has `items`, whose options override the common ones.
  const items: readonly OperationInput[] = Array.isArray(input.items) ? input.items : [{}];
  return items.some((item) => {
    const options = { ...input, ...item };
    if (replaces(input.unique) || replaces(options.unique)) return true;
    // `unique`, `throttle` or `debounce` in the request overrides the definition's `unique`.
    const overrides = CLAIM_KINDS.some((kind) => (options[kind] ?? undefined) !== undefined);
    return !overrides && replaces(definition?.unique);
  });
}

/**
 * The author to record: the authenticated user if there is one, or else the request's `by`. A `by`
 * that names somebody other than the authenticated user is refused.
 */
function authorOf(user: string | undefined, by?: unknown): string {
  if (user === undefined) return (by as string | undefined) ?? "anonymous";
  const name = user.slice(0, AUTHOR_LENGTH_MAX) || "anonymous";
  if (by === undefined || by === user || by === name) return name;
  throw new InvalidOptionsError(`by is recorded as ${user}, who sent the request. Omit it.`);
}

/** Refuses to overwrite the input of a task if parts of it are hidden from the user. */
async function requireVisibleInputs(
  { app, hidesInput }: Requester,
  input: OperationInput,
  run: (more: OperationInput) => Promise<unknown>,
): Promise<void> {
  // An enqueue also has `input` and `id`, but it has a `name` too, and overwrites nothing.
  const changesOneInput = "input" in input && "id" in input && !("name" in input);
  const changesManyInputs = "input" in Object(input.change);
  if (!changesOneInput && !changesManyInputs) return;
  // A dry run finds the tasks of a bulk change.
  const ids = changesOneInput ? [input.id] : Object(await run({ dryRun: true })).ids;
  await mapConcurrent(ids as readonly string[], async (id) => {
    const task = await app.tasks.get(id);
    if (!task || !hidesInput(task)) return;
    throw new InvalidOptionsError(
      `Parts of the input of ${id} are hidden from you, and a new input would overwrite them. ` +
        "Leave the input out, or change it with etask tasks edit.",
    );
  });
}

/** Refuses to overwrite the input of a schedule if parts of it are hidden from the user. */
async function requireVisibleScheduleInput(
  requester: Requester,
  { name, input }: OperationInput,
): Promise<void> {
  if (!requester.hasCustomRedact || input === undefined) return;
  const schedule = await requester.app.schedules.get(name as string);
  if (!schedule || !hidesScheduleInput(requester, schedule)) return;
  throw new InvalidOptionsError(
    `Parts of the input of ${name} are hidden from you, and a new input would overwrite them. ` +
      "Leave the input out, or change it with etask schedules edit.",
  );
}

/** Throws unless the request names a queue, or this server or a worker knows the task. */
export async function requireQueueKnown(
  { registry, services }: App,
  { name, queue, items }: OperationInput,
): Promise<void> {
  if (typeof name !== "string" || registry.find(name) || queue) return;
  if (Array.isArray(items) && items.every((item) => item?.queue)) return;
  if (await services.byName.published(name)) return;
  // A type with only the defaults may have no record.
  if (kindsKnownTo(await readWorkers(services.store)).has(name)) return;
  const start =
    registry.names.length === 0 ? "start the server with --app FILE" : "add it to the app";
  throw new InvalidOptionsError(
    `This server has no definition of the task ${shown(name)}, nor has a worker, so its queue ` +
      `is unknown. Check the name, ${start}, or pass queue.`,
  );
}

/** A user without the right `configure` may only give a task limits that are stored already. */
async function requireStoredLimits(app: App, input: OperationInput): Promise<void> {
  const limit = await newLimitOf(app, input);
  if (!limit) return;
  const { kind, name, key } = limit;
  throw new Forbidden(
    `There is no "${kind}" limit ${name}${key === undefined ? "" : " with keys"}, and you need ` +
      'the right "configure" to store one. Declare it in the definition of a task.',
  );
}
