/**
 * Decodes and validates the stored records of limits, whose fields `limit-record.ts` lists in
 * tables: a limit's settings, the limits in a task's spec, and *permits*, the keys by which tasks
 * count against a limit. `fitting` turns such a table into a type guard, and `decoder` into a
 * function that parses bytes and throws if a field is invalid.
 */
import {
  HOLD,
  type HoldRecord,
  LIMIT_KINDS,
  LIMIT_NUMBER,
  LIMIT_PAUSE,
  LIMIT_RECORD,
  LIMIT_SETTINGS,
  type LimitKind,
  type LimitKinds,
  type LimitNumber,
  type LimitSettings,
  PERMIT,
  type PermitRecord,
} from "./limit-record.ts";
import {
  COMMON,
  type Decoder,
  decoder,
  fitting,
  type Guards,
  isListOf,
  malformed,
} from "./record-members.ts";

const GUARDS: Guards<LimitKinds> = {
  ...COMMON,
  limitKind: (value) => LIMIT_KINDS.some((known) => known === value),
  count: (value) => Number.isInteger(value) && Number(value) > 0,
  cost: (value) => Number.isSafeInteger(value) && Number(value) >= 0,
  perMs: (value) => Number(value) > 0,
  numbersByKey: (value) => Object.values(Object(value)).every((each) => isLimitNumber(each)),
  pausesByKey: (value) => Object.values(Object(value)).every((each) => isPause(each)),
};

const isLimitNumber = fitting(GUARDS, LIMIT_NUMBER);
const isPause = fitting(GUARDS, LIMIT_PAUSE);
const isLimitRecord = fitting(GUARDS, { ...LIMIT_NUMBER, ...LIMIT_RECORD });
const settingsIn: Decoder<LimitSettings> = decoder(GUARDS, {
  ...LIMIT_NUMBER,
  ...LIMIT_SETTINGS,
});

/** Whether `given` is a non-empty list of valid limit records, as stored with a task. */
export function isLimitRecords(given: unknown): boolean {
  const isLimit = (each: unknown) => isLimitRecord(each) && hasValidPeriod(each);
  return isListOf(given, isLimit) && (given as unknown[]).length > 0;
}

/** A rate limit (`starts`) must have a period, and no other kind of limit may have one. */
function hasValidPeriod({ kind, perMs }: LimitNumber & { readonly kind: LimitKind }): boolean {
  return (kind === "starts") === (perMs !== undefined);
}

/** @throws RecordMalformedError (`RECORD_MALFORMED`) when the bytes are not a limit's settings. */
export function decodeLimit(bytes: Uint8Array): LimitSettings {
  const settings = settingsIn(bytes);
  if (hasValidPeriod(settings)) return settings;
  throw malformed("perMs");
}

const PREEMPT_FIELD = Buffer.from('"preempt":true');
const START_TIME_FIELD = Buffer.from('"at":');

/**
 * Whether a permit belongs to an idle task that can be preempted, and so gives the permit back when
 * others wait for it. This runs for every permit in the store, so it searches the bytes instead of
 * decoding them. That is safe, because no id contains a quotation mark.
 */
export function isGivenBack(permit: Uint8Array): boolean {
  return Buffer.from(permit.buffer, permit.byteOffset, permit.byteLength).includes(PREEMPT_FIELD);
}

/**
 * Whether a permit belongs to a rate limit (`starts`), and so counts for a period. Like
 * {@link isGivenBack}, this searches the bytes without decoding them.
 */
export function isForStart(permit: Uint8Array): boolean {
  return Buffer.from(permit.buffer, permit.byteOffset, permit.byteLength).includes(
    START_TIME_FIELD,
  );
}

/** Reads a permit. */
export const decodePermit: Decoder<PermitRecord> = decoder(COMMON, PERMIT);

/** Reads the record of a permit that outlasts its task. */
export const decodeHold: Decoder<HoldRecord> = decoder(COMMON, HOLD);
