/**
 * Decodes the main records of a task: its spec, its state, and its entries under `ready/` and
 * `due/`. They are validated, because other programs may write to the store. `record-schema.ts`
 * explains the tables, such as `SPEC`, from which the checks are built.
 */

import { decodeJson } from "../../base/values/json.ts";
import { parsePermitKey } from "../keys/limit-keys.ts";
import { isSequence, SEQUENCE_LENGTH } from "../keys/ready-keys.ts";
import { isPaid } from "./budget-record.ts";
import { COUNT_FIELDS } from "./counts.ts";
import { CANCEL_DETAILS } from "./entry-records.ts";
import { isLimitRecords } from "./limit-record.ts";
import {
  COMMON,
  decodeObject,
  isListOf,
  isObject,
  malformed,
  parserFor,
  typeGuardFor,
  type Validators,
} from "./record-schema.ts";
import {
  type DueRecord,
  type MetaRecord,
  READY,
  type ReadyRecord,
  type TaskFieldTypes,
} from "./records.ts";
import {
  ENDING,
  HOOK,
  PARENT,
  RETENTION,
  RETRY,
  SETTINGS,
  SPEC,
  type SpecRecord,
  TIMEOUT,
} from "./spec-record.ts";
import { TASK_STATES } from "./state.ts";
import { STATE, type StateRecord } from "./state-record.ts";
import { ASLEEP, DEFERRED, NEXT_STEP } from "./wait-records.ts";

export * from "./entry-records.ts";

const VALIDATORS: Validators<TaskFieldTypes> = {
  ...COMMON,
  state: (value) => TASK_STATES.some((state) => state === value),
  idle: (value) => value === "idle",
  sequence: isSequence,
  retry: typeGuardFor(COMMON, RETRY),
  timeout: typeGuardFor(COMMON, TIMEOUT),
  retention: typeGuardFor(COMMON, RETENTION),
  limits: isLimitRecords,
  paid: isPaid,
  permits: (value) => isListOf(value, isPermitKey),
  schedule: typeGuardFor(COMMON, { tick: "number" }),
  replace: typeGuardFor(COMMON, { key: "id", of: "id?", always: "number?" }),
  throttle: typeGuardFor(COMMON, { key: "id", until: "number" }),
  debounce: typeGuardFor(COMMON, { key: "id", latestAt: "number" }),
  parent: typeGuardFor(COMMON, PARENT),
  cancel: typeGuardFor(COMMON, CANCEL_DETAILS),
  hookOf: typeGuardFor(COMMON, HOOK),
  ending: typeGuardFor(COMMON, ENDING),
  task: typeGuardFor(COMMON, { id: "id", name: "text", queue: "queue", priority: "priority" }),
  asleep: (value) => isAsleep(value),
  deferred: typeGuardFor(COMMON, DEFERRED),
  nextSteps: (value) => isListOf(value, isNextStep),
  spec: (value) => isObject(value) && asSpec(value) !== undefined,
};

/** A ready entry has the counters of the task's state, but only if the task has a state. */
const OPTIONAL_COUNTS = { ...COUNT_FIELDS, attempt: "number?" } as const;
const READY_FIELDS: ReadonlySet<string> = new Set(Object.keys({ ...READY, ...OPTIONAL_COUNTS }));

const isAsleep = typeGuardFor(VALIDATORS, ASLEEP);
const isNextStep = typeGuardFor(VALIDATORS, NEXT_STEP);
const asSpecFields: (record: unknown) => SpecRecord = parserFor(VALIDATORS, {
  ...SPEC,
  ...SETTINGS,
});
const asState = parserFor(VALIDATORS, { ...COUNT_FIELDS, ...STATE });
const asShortReady = parserFor(VALIDATORS, { ...READY, ...OPTIONAL_COUNTS });
const asReadyWithSpec = parserFor(VALIDATORS, { ...SPEC, ...SETTINGS, ...OPTIONAL_COUNTS });
const asDue = parserFor(VALIDATORS, { id: "id", name: "text" });
const asMeta: (record: unknown) => MetaRecord = parserFor(COMMON, { schema: "number" });

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not a spec. */
export function decodeSpec(bytes: Uint8Array): SpecRecord {
  return asSpec(decodeObject(bytes));
}

/**
 * Reads a *ready entry*, which lists a pending task in its queue. It is stored flat, in one of two
 * forms, which `createdAt` tells apart:
 *
 * - short: `{ id, name, limits }`, only the fields that a worker needs to take the task;
 * - with the whole spec, if that is small: `{ id, name, createdAt, queue, input, … }`.
 *
 * If the task has a state, either form also has its counters, beginning with `attempt`.
 *
 * @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not a ready entry.
 */
export function decodeReady(bytes: Uint8Array): ReadyRecord {
  const record = decodeObject(bytes);
  if (!("createdAt" in record)) return pickReadyFields(asShortReady(record));
  const spec = requireSequence(asReadyWithSpec(record));
  const ready = pickReadyFields(record);
  const hasState = "attempt" in record;
  ready.spec = hasState ? withoutStateFields(spec) : spec;
  return ready;
}

function pickReadyFields(record: Record<string, unknown>): ReadyRecord & { spec?: SpecRecord } {
  const ready: Record<string, unknown> = {};
  for (const field in record) if (READY_FIELDS.has(field)) ready[field] = record[field];
  // No table has this field, so it has not been validated.
  if (record.preempt === true) ready.preempt = true;
  return ready as unknown as ReadyRecord;
}

/** The state's fields would be stale if the spec from a ready entry were stored again. */
function withoutStateFields(spec: SpecRecord): SpecRecord {
  const isOfState = (name: string) =>
    name in COUNT_FIELDS || name === "since" || name === "reserved";
  const fields = Object.entries(spec).filter(([name]) => !isOfState(name));
  return Object.fromEntries(fields) as unknown as SpecRecord;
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
