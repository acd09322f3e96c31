/**
 * Decodes and validates the main records of a task, because other programs may write to the store:
 * its *spec* (what was enqueued), its state, and the entries that list it in a queue (`ready/`) or
 * by its due time (`due/`).
 *
 * `records.ts` lists the fields of each record in a table such as `SPEC`, with the name of each
 * field's type. `GUARDS` below has a validator for each type name. From both, `fitting` makes a
 * type guard, and `checked` a function that returns the record or throws.
 */

import { decodeJson } from "../../base/values/json.ts";
import { parsePermitKey } from "../keys/limit-keys.ts";
import { isSequence, SEQUENCE_LENGTH } from "../keys/ready-keys.ts";
import { isPaid } from "./budget-record.ts";
import { isLimitRecords } from "./decode-limit.ts";
import { CANCEL_FACTS } from "./entry-records.ts";
import {
  COMMON,
  checked,
  decodeObject,
  fitting,
  type Guards,
  isListOf,
  isObject,
  malformed,
} from "./record-members.ts";
import {
  ASLEEP,
  COUNTED,
  DEFERRED,
  type DueRecord,
  ENDING,
  HOOK,
  type MetaRecord,
  NEXT_STEP,
  PARENT,
  READY,
  RETENTION,
  RETRY,
  type ReadyRecord,
  SETTINGS,
  SPEC,
  type SpecRecord,
  type TaskKinds,
  TIMEOUT,
} from "./records.ts";
import { TASK_STATES } from "./state.ts";

export {
  decodeAttempt,
  decodeCall,
  decodeCancel,
  decodeClaim,
  decodeExpire,
  decodeFailed,
  decodeInFlight,
  decodeLog,
  decodeProgress,
} from "./entry-records.ts";

import { STATE, type StateRecord } from "./state-record.ts";

const GUARDS: Guards<TaskKinds> = {
  ...COMMON,
  state: (value) => TASK_STATES.some((state) => state === value),
  idle: (value) => value === "idle",
  sequence: isSequence,
  retry: fitting(COMMON, RETRY),
  timeout: fitting(COMMON, TIMEOUT),
  retention: fitting(COMMON, RETENTION),
  limits: isLimitRecords,
  paid: isPaid,
  permits: (value) => isListOf(value, isPermitKey),
  schedule: fitting(COMMON, { tick: "number" }),
  replace: fitting(COMMON, { key: "id", of: "id?", always: "number?" }),
  throttle: fitting(COMMON, { key: "id", until: "number" }),
  debounce: fitting(COMMON, { key: "id", latestAt: "number" }),
  parent: fitting(COMMON, PARENT),
  cancel: fitting(COMMON, CANCEL_FACTS),
  hookOf: fitting(COMMON, HOOK),
  ending: fitting(COMMON, ENDING),
  task: fitting(COMMON, { id: "id", name: "text", queue: "queue", priority: "priority" }),
  asleep: (value) => isAsleep(value),
  deferred: fitting(COMMON, DEFERRED),
  nextSteps: (value) => isListOf(value, isNextStep),
  spec: (value) => isObject(value) && asSpec(value) !== undefined,
};

/** A ready entry has the counters of the task's state, but only if the task has a state. */
const READY_COUNTS = { ...COUNTED, attempt: "number?" } as const;
const READY_FIELDS: ReadonlySet<string> = new Set(Object.keys({ ...READY, ...READY_COUNTS }));

const isAsleep = fitting(GUARDS, ASLEEP);
const isNextStep = fitting(GUARDS, NEXT_STEP);
const asSpecFields: (record: unknown) => SpecRecord = checked(GUARDS, { ...SPEC, ...SETTINGS });
const asState = checked(GUARDS, { ...COUNTED, ...STATE });
const asReady = checked(GUARDS, { ...READY, ...READY_COUNTS });
const asReadySpec = checked(GUARDS, { ...SPEC, ...SETTINGS, ...READY_COUNTS });
const asDue = checked(GUARDS, { id: "id", name: "text" });
const asMeta: (record: unknown) => MetaRecord = checked(COMMON, { schema: "number" });

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not a spec. */
export function decodeSpec(bytes: Uint8Array): SpecRecord {
  return asSpec(decodeObject(bytes));
}

/**
 * Reads a ready entry. Its JSON is flat: either a few fields of the task or, if it has `createdAt`,
 * the whole spec; and the counters, if the task has a state. The result has the spec in `spec`.
 *
 * @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not a ready entry.
 */
export function decodeReady(bytes: Uint8Array): ReadyRecord {
  const record = decodeObject(bytes);
  const spec = "createdAt" in record ? requireSequence(asReadySpec(record)) : undefined;
  if (spec === undefined) asReady(record);
  const ready: Record<string, unknown> = {};
  for (const member in record) if (READY_FIELDS.has(member)) ready[member] = record[member];
  if (record.preempt === true) ready.preempt = true;
  if (spec !== undefined) ready.spec = "attempt" in record ? withoutCounts(spec) : spec;
  return ready as unknown as ReadyRecord;
}

/**
 * Removes the fields of the state from a spec that was copied into a ready entry. They would be
 * stale if that spec were stored again.
 */
function withoutCounts(spec: SpecRecord): SpecRecord {
  const isOfState = (name: string) => name in COUNTED || name === "since" || name === "reserved";
  const own = Object.entries(spec).filter(([member]) => !isOfState(member));
  return Object.fromEntries(own) as unknown as SpecRecord;
}

/**
 * Reads a due entry. If it has `createdAt`, it is a copy of the whole spec.
 *
 * @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not a due entry.
 */
export function decodeDue(bytes: Uint8Array): DueRecord {
  const record = decodeObject(bytes);
  const { id, name } = asDue(record);
  const { priority, queue } = record;
  return {
    id,
    name,
    ...(COMMON.queue(queue) && !("createdAt" in record) ? { queue: queue as string } : undefined),
    ...(COMMON.priority(priority) ? { priority: priority as number } : undefined),
    ...("createdAt" in record ? { spec: asSpec(record) } : undefined),
  };
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not a state. */
export function decodeState(bytes: Uint8Array): StateRecord {
  const state = asState(decodeObject(bytes)) as StateRecord;
  if (state.state === "running" && state.worker === undefined) throw malformed("worker");
  return state;
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not the meta record. */
export function decodeMeta(bytes: Uint8Array): MetaRecord {
  return asMeta(decodeJson(bytes));
}

function asSpec(record: unknown): SpecRecord {
  return requireSequence(asSpecFields(record));
}

/** A task needs a ULID for its position in the queue: `sequence`, or else the end of its id. */
function requireSequence(spec: SpecRecord): SpecRecord {
  if (isSequence(spec.sequence ?? spec.id.slice(-SEQUENCE_LENGTH))) return spec;
  throw malformed("sequence");
}

function isPermitKey(value: unknown): boolean {
  return typeof value === "string" && parsePermitKey(value) !== undefined;
}
