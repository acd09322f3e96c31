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
import { inputOf } from "../../task/read/task-payloads.ts";
import { readTask } from "../../task/read/task-reader.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { requireTag } from "../../task/tags.ts";
import { failedAtOncePart } from "../enqueue/enqueue-in-transaction.ts";
import type { SpecFacts } from "../enqueue/spec.ts";
import { Consumption } from "./consumption.ts";
import { requestIn, tagsOfRequest } from "./request-record.ts";

/** A larger input is dropped, because the record might not fit once it is encoded. */
const KEPT_BYTES_MAX = 786_432;

/** The options that decide whether and when a task is created. A failed task cannot hold them. */
const UNKEPT = ["in", "at", "expiresIn", "expiresAt", "limit", ...CLAIM_KINDS];

/**
 * Turns a request into a failed task. It gets the id that an enqueue has returned, if that is free.
 * It has no claim, which may belong to another task. `dropped` says what it lacks of the call.
 */
export async function refuseRequest(
  store: PlainStore,
  entry: Entry,
  reason: unknown,
  facts: SpecFacts,
  hasHook?: (name: string) => boolean,
): Promise<void> {
  const record = requestIn(entry.value);
  const { op, id, name, signal, sql, task, hadProto } = record;
  const isTask = op === "enqueue" && isTaskName(name);
  const { input } = sql ?? task ?? {};
  const given = isTask ? input : { id, name, input, signal, value: (sql ?? record).value };
  const kept = ifValid(() => inputOf(given, KEPT_BYTES_MAX));
  // A call from SQL has no tags, so it gets those of its target, unless it clashed with that task.
  const isForTarget = !isTask && !["TAG_MISMATCH", "ID_TAKEN"].includes(Object(reason).code);
  const target =
    isForTarget && isId(id) ? await readTask(store, await joinedId(store, id)) : undefined;
  const { settings, dropped } = task?.options
    ? checkedSettings(task)
    : validSettings(record.options, tagsOfRequest(record) ?? target?.spec.tags);
  if (hadProto) dropped.push("the field __proto__");
  if (kept === undefined && given !== undefined) dropped.push("the input");
  const spec = {
    name: isTask ? name : REFUSED_CALL,
    ...settings,
    input: kept,
    ...(task?.byUndo && { byUndo: 1 }),
    ...(isTask && hasHook?.(name) && { onFailed: 1 }),
    ...facts,
  };
  const consumption = new Consumption(entry);
  for (const free of [...(isTask && isId(id) ? [id] : []), refusedDepositKey(facts.sequence)]) {
    const failed = { ...spec, id: free, ...(isTask && dropped[0] && { dropped }) } as SpecRecord;
    const part = await failedAtOncePart(store, failed, reason, facts.createdAt);
    await commitWith(store, [part], consumption.extras()).catch((error: unknown) => {
      if (!consumption.isDone) throw error;
    });
    if (consumption.isDone) return;
  }
}

function checkedSettings({ options, claim }: EnqueueRequest) {
  const { settings, delayMs, at, expiresInMs, expiresAt } = options;
  const times = Object.entries({ in: delayMs, at, expiresIn: expiresInMs, expiresAt });
  const dropped = times.filter(([, time]) => time !== undefined).map(([option]) => option);
  return { settings, dropped: claim ? [...dropped, claim.kind] : dropped };
}

/** Keeps the valid options. The tags matter most: they choose a tenant's key, and allow erasure. */
function validSettings(options: object | undefined, tags: readonly unknown[] | undefined) {
  const resolve = (given: object) => ifValid(() => resolveDelayOptions(undefined, given).settings);
  let valid = { tags: tags?.filter((tag) => ifValid(() => requireTag(tag))) };
  const dropped: string[] = [];
  for (const [option, value] of Object.entries({ ...options })) {
    if (!UNKEPT.includes(option) && resolve({ ...valid, [option]: value })) {
      valid = { ...valid, [option]: value };
    } else dropped.push(option);
  }
  return { settings: resolve(valid) ?? resolve({}), dropped };
}

function ifValid<T>(check: () => T): T | undefined {
  try {
    return check();
  } catch {
    return undefined;
  }
}
