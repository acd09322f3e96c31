/**
 * Encodes and decodes requests: the enqueues, signals and cancels that users make inside their
 * own database transactions, and that a process carries out after the commit.
 *
 * A request is JSON, and has one of two origins. One from JavaScript was validated at the call, and
 * an enqueue has its ready-made `task`. One from etask's SQL functions has raw `options` and
 * payloads (`sql`), which {@link readRequest} validates and converts to the same shape.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import { decodeAnswer, encodeJson, fieldsIn } from "../../base/values/json.ts";
import { type BytesMax, PayloadTooLargeError } from "../../base/values/payload.ts";
import { type Deposit, type NewValue, REQUEST_PREFIX } from "../../store/inbox.ts";
import type { AllLimits } from "../../store/limits.ts";
import { cancelsHolder, type UniqueOptions } from "../../task/define/claim.ts";
import { requestOf } from "../../task/define/enqueue-request.ts";
import type { EnqueueRequest } from "../../task/define/enqueuer.ts";
import { requireId, requireTaskName } from "../../task/keys/names.ts";
import { parseRequestKey } from "../../task/keys/request-keys.ts";
import { inputOf } from "../../task/read/task-payloads.ts";
import type { EventOfRequest } from "./event-request.ts";

const OPERATIONS = ["enqueue", "signalOrStart", "signal", "cancel"] as const;
/**
 * Matches the field name `__proto__` in JSON as PostgreSQL prints it. No stored record may have
 * such a field, so it is renamed.
 */
const PROTO = /(?<=[{,] ?)"__proto__"(?=:)/g;
const PROTO_KEPT_AS = '"[__proto__]"';

/** A stored request. */
export interface RequestRecord {
  readonly op: (typeof OPERATIONS)[number];
  /** The id of the task. */
  readonly id: string;
  /** The time of the call. */
  readonly at: number;
  /** The task's name and tags, by which a codec chooses its key. */
  readonly name?: unknown;
  readonly tags?: unknown;
  /** The task to enqueue. */
  readonly task?: EnqueueRequest;
  /** The name of the signal to send, and its value. */
  readonly signal?: string | undefined;
  readonly value?: unknown;
  /** Set if the signal or cancel is that of an event. `id` then names no task. */
  readonly event?: EventOfRequest;
  /** The options of a signal or cancel; from SQL, also those of the task. */
  readonly options?: object;
  /** Not stored: the options of a task from SQL, which `readRequest` moves here from `options`. */
  readonly sqlOptions?: object;
  /** The SQL function has found that the caller's role may cancel tasks. */
  readonly mayCancel?: boolean;
  /** compat(data): `options` stores `unique.replace: "always"` as `true`, with this beside it. */
  readonly replacesAlways?: boolean;
  /** The payloads of a call from SQL, which are neither checked nor encoded. */
  readonly sql?: { readonly input?: unknown; readonly value?: unknown };
}

/**
 * Encodes a request as a row for the store's inbox table.
 *
 * @throws PayloadTooLargeError (`PAYLOAD_TOO_LARGE`) if the store could not hold the request.
 */
export function requestDeposit(record: RequestRecord, { valueBytesMax }: AllLimits): Deposit {
  const value = encodeJson(record);
  if (value.length > valueBytesMax) {
    throw new PayloadTooLargeError(
      `${record.op} for task ${record.id} would write ${value.length} bytes; the limit is ` +
        `${valueBytesMax}. Pass a reference to large data instead.`,
    );
  }
  // Only a request that creates a task is indexed by its id. The other fields of a deposit are for
  // plain enqueues, and stay empty.
  const key = REQUEST_PREFIX + (record.task ? record.id : "");
  return { key, value, others: [], refusedKey: "" };
}

/**
 * The unvalidated fields of a request; none if it is damaged. In a request from SQL, numbers that
 * JavaScript cannot hold become strings, and a field `__proto__` becomes `[__proto__]`, which
 * `hadProtoField` reports.
 */
export function uncheckedRequestIn(
  value: Uint8Array,
): Partial<RequestRecord> & { hadProtoField?: boolean } {
  const record: Partial<RequestRecord> = fieldsIn(value);
  if (record.op && !record.sql) return record;
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(value);
    const renamed = text.replace(PROTO, PROTO_KEPT_AS);
    return { ...Object(decodeAnswer(Buffer.from(renamed))), hadProtoField: renamed !== text };
  } catch {
    return {};
  }
}

/** The tags that came with a request. A signal or cancel from SQL has none. */
export function tagsOfRequest({ tags, options }: Partial<RequestRecord>): unknown[] | undefined {
  const found: unknown = tags ?? Object(options).tags;
  return Array.isArray(found) ? found : undefined;
}

/** Decodes a request. One from SQL is validated like an enqueue by name, with the same errors. */
export function readRequest(entry: NewValue, bytesMax: BytesMax): RequestRecord {
  const { hadProtoField, ...fields } = uncheckedRequestIn(entry.value);
  const record = fields as RequestRecord;
  const { op, sql, signal } = record;
  if (!OPERATIONS.includes(op)) {
    throw new InvalidOptionsError("A row in the table of requests does not describe a call.");
  }
  requireId(record.id);
  if (hadProtoField) refuseProto(entry, bytesMax);
  if (!sql) return record;
  const value = inputOf(sql.value, bytesMax, `signal ${signal}`);
  if (op === "signal" || op === "cancel") return { ...record, value };
  // A `signalOrStart` without a signal id uses the request's position, which is unique.
  const { signalId = parseRequestKey(entry.key).position, ...options } = record.options as {
    signalId?: string;
    unique?: UniqueOptions & { readonly key: string };
  };
  if (record.replacesAlways && options.unique) {
    options.unique = { ...options.unique, replace: "always" };
  }
  const name = requireTaskName(record.name);
  const input = inputOf(sql.input, bytesMax, name);
  const task = requestOf(name, input, bytesMax, options) as EnqueueRequest;
  // An enqueue that replaces the holder of its `unique` key cancels that task, so it needs the
  // permission to cancel. The present SQL functions check that, and set `mayCancel`.
  if (cancelsHolder(task.claim) && !record.mayCancel) {
    throw new InvalidOptionsError(
      "This unique.replace needs newer SQL functions than the schema had at the call. Repeat " +
        "the call. If it fails again, let the schema's owner run the output of: " +
        "npx etask postgres sql",
    );
  }
  return { ...record, value, task, options: { id: signalId }, sqlOptions: options };
}

/**
 * Throws for a request with a field `__proto__`. It validates the original payloads, so that the
 * error is that of an ordinary call, which says where the field is.
 */
function refuseProto({ value }: NewValue, bytesMax: BytesMax): never {
  const { name, signal, sql } = JSON.parse(new TextDecoder().decode(value));
  inputOf(sql?.input, bytesMax, name);
  inputOf(sql?.value, bytesMax, `signal ${signal}`);
  throw new InvalidOptionsError('The options have a field named "__proto__". Rename it.');
}
