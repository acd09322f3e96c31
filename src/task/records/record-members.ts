/**
 * Each record is described once: its type and the check of stored records both follow from a table
 * of its fields.
 *
 * ```ts
 * const PAUSE = { at: "number", until: "number?" } as const;
 * export interface PauseRecord extends RecordOf<typeof PAUSE> {
 *   readonly reason?: string; // only shown, so nothing checks it
 * }
 * export const decodePause: Decoder<PauseRecord> = decoder(COMMON, PAUSE);
 * ```
 */
import { RecordMalformedError } from "../../base/errors.ts";
import { decodeJson } from "../../base/values/json.ts";
import type { TaskFailure } from "../failure.ts";
import { isId, isQueue, isTaskName, PRIORITY_MAX } from "../keys/names.ts";

/** The kinds of fields that all records share. A file with kinds of its own extends this. */
export interface Kinds {
  readonly text: string;
  readonly number: number;
  /** A safe integer. */
  readonly whole: number;
  /** This and the next three are parts of keys, so they must be valid there. */
  readonly id: string;
  readonly queue: string;
  readonly taskName: string;
  readonly priority: number;
  readonly ids: readonly string[];
  readonly texts: readonly string[];
  readonly textsByName: Readonly<Record<string, string>>;
  readonly failure: TaskFailure;
}

/** Checks whether a value is of a kind. */
export type Guards<Known> = { readonly [Kind in keyof Known]: (value: unknown) => boolean };

/** The guards of {@link Kinds}. */
export const COMMON: Guards<Kinds> = {
  text: (value) => typeof value === "string",
  number: Number.isFinite,
  whole: Number.isSafeInteger,
  id: isId,
  queue: isQueue,
  taskName: isTaskName,
  priority: (value) =>
    Number.isInteger(value) && Number(value) >= 0 && Number(value) <= PRIORITY_MAX,
  ids: (value) => isListOf(value, isId),
  texts: isTexts,
  textsByName: (value) => isObject(value) && isTexts(Object.values(value)),
  failure: (value) =>
    isObject(value) && typeof value.name === "string" && typeof value.message === "string",
};

type Name<Known> = keyof Known & string;

/** The fields of a record, each with its kind; a `?` after the kind marks an optional field. */
export type Members<Known = Kinds> = Readonly<Record<string, Name<Known> | `${Name<Known>}?`>>;

type OptionalIn<Table> = {
  [Member in keyof Table]: Table[Member] extends `${string}?` ? Member : never;
}[keyof Table];

type Valued<Table, Member extends keyof Table, Known> = {
  readonly [Each in Member]: Table[Each] extends `${infer Kind}?`
    ? Known[Kind & keyof Known]
    : Known[Table[Each] & keyof Known];
};

/** A record with the fields of a table. */
export type RecordOf<Table, Known = Kinds> = Valued<
  Table,
  Exclude<keyof Table, OptionalIn<Table>>,
  Known
> &
  Partial<Valued<Table, OptionalIn<Table>, Known>>;

/** Reads a record. @throws RecordMalformedError (`RECORD_MALFORMED`) if it is not valid. */
export type Decoder<Decoded> = (bytes: Uint8Array) => Decoded;

/** Creates a decoder for records with the fields of a table; other fields are not checked. */
export function decoder<
  Known,
  const Table extends Members<Known>,
  Decoded extends RecordOf<Table, Known>,
>(guards: Guards<Known>, table: Table): Decoder<Decoded> {
  const asRecord = checked<Known, Table, Decoded>(guards, table);
  return (bytes) => asRecord(decodeObject(bytes));
}

/**
 * Creates a function that returns a value as a record, or throws a RecordMalformedError
 * (`RECORD_MALFORMED`) that names the first invalid field.
 */
export function checked<
  Known,
  const Table extends Members<Known>,
  Decoded extends RecordOf<Table, Known>,
>(guards: Guards<Known>, table: Table): (value: unknown) => Decoded {
  const wrongIn = wrongMember(guards, table);
  return (value) => {
    const record = requireObject(value);
    const wrong = wrongIn(record);
    if (wrong === undefined) return record as Decoded;
    throw malformed(wrong);
  };
}

/** Creates the guard of a kind whose values are objects with the fields of a table. */
export function fitting<Known, const Table extends Members<Known>>(
  guards: Guards<Known>,
  table: Table,
): (value: unknown) => value is RecordOf<Table, Known> {
  const wrongIn = wrongMember(guards, table);
  return (value): value is RecordOf<Table, Known> =>
    isObject(value) && wrongIn(value) === undefined;
}

/**
 * Finds the first invalid field of a record. Every record that is read passes here, and most have
 * few of their optional fields, so it checks only those that exist.
 */
function wrongMember<Known>(guards: Guards<Known>, table: Members<Known>) {
  const required = Object.keys(table).filter((member) => !table[member]?.endsWith("?"));
  // Without a prototype: a damaged record may have a field such as "constructor".
  const fits: Record<string, (value: unknown) => boolean> = Object.create(null);
  for (const [member, kind] of Object.entries(table)) {
    fits[member] = guards[kind.replace("?", "") as keyof Known];
  }
  return (record: Readonly<Record<string, unknown>>): string | undefined => {
    for (const member in record) {
      const value = record[member];
      if (value !== undefined && fits[member]?.(value) === false) return member;
    }
    for (const member of required) if (record[member] === undefined) return member;
    return undefined;
  };
}

/** The error for a record with a missing or invalid field. */
export function malformed(member: string): RecordMalformedError {
  return new RecordMalformedError(`The record has no valid "${member}".`);
}

/** @throws RecordMalformedError unless the bytes are a record, of any kind. */
export function decodeObject(bytes: Uint8Array): Record<string, unknown> {
  const value = requireObject(decodeJson(bytes));
  if (!VERSIONS.has(value.v)) {
    const cause = isNewerVersion(value.v) ? " A newer etask wrote it: upgrade this process." : "";
    throw new RecordMalformedError(`The record has version ${String(value.v)}, not 1.${cause}`);
  }
  // Dropped, because the record may be written again in another version, and of two fields of the
  // same name the last would win.
  value.v = undefined;
  return value;
}

/** The versions of records that this etask reads: one for each level of `apart.ts`. */
export const RECORD_VERSIONS = [1, 2, 3, 4] as const;
const VERSIONS: ReadonlySet<unknown> = new Set(RECORD_VERSIONS);

/** Whether the bytes are a record of a newer etask. It is unreadable here, but not damaged. */
export function isNewerRecord(bytes: Uint8Array): boolean {
  try {
    return isNewerVersion(requireObject(decodeJson(bytes)).v);
  } catch {
    return false;
  }
}

function isNewerVersion(value: unknown): boolean {
  return Number.isInteger(value) && RECORD_VERSIONS.every((version) => Number(value) > version);
}

function requireObject(value: unknown): Record<string, unknown> {
  if (isObject(value)) return value;
  throw new RecordMalformedError("The record is not a JSON object.");
}

/** Whether a value is an object and not a list. */
export function isObject(value: unknown): value is Record<string, unknown> {
  return value !== null && typeof value === "object" && !Array.isArray(value);
}

/** Whether a value is a list of texts. */
export function isTexts(value: unknown): value is string[] {
  return isListOf(value, COMMON.text);
}

/** Whether a value is a list whose items all pass a guard. */
export function isListOf(value: unknown, fits: (item: unknown) => boolean): boolean {
  return Array.isArray(value) && value.every((item) => fits(item));
}
