/**
 * Handles a request (a call made inside a user's database transaction) that can never be carried
 * out, for example because its options are invalid.
 *
 * The user's transaction has committed, so nobody is left to throw the error to. Instead the
 * request becomes a failed task, which shows the error and as much of the call as can be stored. A
 * refused enqueue keeps its task's name and input. Any other call becomes a task named
 * `REFUSED_CALL`, whose input describes the call.
 */

import { unlessThrows } from "../../base/unless-throws.ts";
import { commitWith } from "../../store/extras.ts";
import type { Entry } from "../../store/store.ts";
import type { PlainStore } from "../../store/views.ts";
import { resolveDelayOptions } from "../../task/define/enqueue-options.ts";
import type { EnqueueRequest } from "../../task/define/enqueuer.ts";
import { REFUSED_CALL } from "../../task/indexes/refused.ts";
import { CLAIM_KINDS } from "../../task/keys/claim-keys.ts";
import { refusedDepositKey } from "../../task/keys/keyspace.ts";
import { isId, isTaskName } from "../../task/keys/names.ts";
import { joinedId } from "../../task/read/requested-task.ts";
import { passedInputOf } from "../../task/read/task-payloads.ts";
import { readTask } from "../../task/read/task-reader.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { requireTag } from "../../task/tags.ts";
import { failedAtOncePart } from "../enqueue/enqueue-in-transaction.ts";
import type { SpecStamp } from "../enqueue/spec.ts";
import { Consumption } from "./consumption.ts";
import { tagsOfRequest, uncheckedRequestIn } from "./request-record.ts";

/** A larger input is dropped, because the record might not fit once it is encoded. */
const INPUT_BYTES_MAX = 786_432;

/** The options that decide whether and when a task is created. A failed task cannot hold them. */
const DROPPED_OPTIONS = ["in", "at", "expiresIn", "expiresAt", "limit", ...CLAIM_KINDS];

/**
 * Replaces the request in `entry` with a task that has failed for `reason`. The task gets no key
 * for `unique`, `throttle` or `debounce`, which may belong to another task. Its field `dropped`
 * lists what was left out of the call. `hasHook` tells whether a task type has `onFailed`.
 */
export async function refuseRequest(
  store: PlainStore,
  entry: Entry,
  reason: unknown,
  creation: SpecStamp,
  hasHook?: (name: string) => boolean,
): Promise<void> {
  const record = uncheckedRequestIn(entry.value);
  const { op, id, name, signal, sql, task, hadProtoField } = record;
  const isEnqueue = op === "enqueue" && isTaskName(name);
  // A request from SQL has its payloads in `sql`; one from JavaScript in `task` and `value`.
  const { input } = sql ?? task ?? {};
  const { value } = sql ?? record;
  const fullInput = isEnqueue ? input : { id, name, input, signal, value };
  const storedInput = unlessThrows(() => passedInputOf(fullInput, INPUT_BYTES_MAX));
  // A signal or cancel from SQL has no tags, so it gets those of the task that it addresses, unless
  // it was refused for clashing with that task.
  const usesTargetTags = !isEnqueue && !["TAG_MISMATCH", "ID_TAKEN"].includes(Object(reason).code);
  const target =
    usesTargetTags && isId(id) ? await readTask(store, await joinedId(store, id)) : undefined;
  const { settings, dropped } = task?.options
    ? settingsOfCheckedCall(task)
    : settingsOfUncheckedCall(record.options, tagsOfRequest(record) ?? target?.spec.tags);
  if (hadProtoField) dropped.push("the field __proto__");
  if (storedInput === undefined && fullInput !== undefined) dropped.push("the input");
  const spec = {
    name: isEnqueue ? name : REFUSED_CALL,
    ...settings,
    input: storedInput,
    ...(task?.byUndo && { byUndo: 1 }),
    ...(isEnqueue && hasHook?.(name) && { onFailed: 1 }),
    ...creation,
  };
  // Adds the deletion of the request to the commit that creates the failed task.
  const consumption = new Consumption(entry);
  // Tries the id that the enqueue has returned to its caller, and a new id if that one is taken.
  const newId = refusedDepositKey(creation.sequence);
  const candidateIds = isEnqueue && isId(id) ? [id, newId] : [newId];
  const listsDropped = isEnqueue && dropped[0];
  for (const candidateId of candidateIds) {
    const failed = { ...spec, id: candidateId, ...(listsDropped && { dropped }) } as SpecRecord;
    const part = await failedAtOncePart(store, failed, reason, creation.createdAt);
    await commitWith(store, [part], consumption.extras()).catch((error: unknown) => {
      if (!consumption.isDone) throw error;
    });
    if (consumption.isDone) return;
  }
}

/** The settings of an enqueue that was validated at the call, and the options that are dropped. */
function settingsOfCheckedCall({ options, claim }: EnqueueRequest) {
  const { settings, delayMs, at, expiresInMs, expiresAt } = options;
  const times = Object.entries({ in: delayMs, at, expiresIn: expiresInMs, expiresAt });
  const dropped = times.filter(([, time]) => time !== undefined).map(([option]) => option);
  return { settings, dropped: claim ? [...dropped, claim.kind] : dropped };
}

/**
 * Keeps each unvalidated option that turns out to be valid, and lists the others as dropped. The
 * tags matter most: they choose a tenant's codec key, and allow the task to be erased.
 */
function settingsOfUncheckedCall(
  options: object | undefined,
  tags: readonly unknown[] | undefined,
) {
  const resolve = (candidate: object) =>
    unlessThrows(() => resolveDelayOptions(undefined, candidate).settings);
  let valid = { tags: tags?.filter((tag) => unlessThrows(() => requireTag(tag))) };
  const dropped: string[] = [];
  for (const [option, value] of Object.entries({ ...options })) {
    if (!DROPPED_OPTIONS.includes(option) && resolve({ ...valid, [option]: value })) {
      valid = { ...valid, [option]: value };
    } else dropped.push(option);
  }
  return { settings: resolve(valid) ?? resolve({}), dropped };
}
