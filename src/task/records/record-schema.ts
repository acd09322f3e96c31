/**
 * A small schema library for the JSON records in the store. Each record is described once, by a
 * table that maps each field to the name of its type; `?` marks an optional field. The record's
 * TypeScript type and its runtime check both follow from that table.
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
import { unlessThrows } from "../../base/unless-throws.ts";
import { decodeJson } from "../../base/values/json.ts";
import type { TaskFailure } from "../failure.ts";
import { isId, isQueue, isTaskName, PRIORITY_MAX } from "../keys/names.ts";

/** The field types that all records share, by name. A file with types of its own extends this. */
export interface FieldTypes {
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

/** A validator for each field type in `Known`: {@link FieldTypes} or an extension of it. */
export type Validators<Known> = { readonly [Kind in keyof Known]: (value: unknown) => boolean };

/** The validators of {@link FieldTypes}. */
export const COMMON: Validators<FieldTypes> = {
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

type TypeName<Known> = keyof Known & string;

/** The fields of a record, each with the name of its type. */
export type FieldTable<Known = FieldTypes> = Readonly<
  Record<string, TypeName<Known> | `${TypeName<Known>}?`>
>;

type OptionalFields<Table> = {
  [Member in keyof Table]: Table[Member] extends `${string}?` ? Member : never;
}[keyof Table];

/** The fields `Member` of a table, each with the type that it names in `Known`. */
type TypedFields<Table, Member extends keyof Table, Known> = {
  readonly [Each in Member]: Table[Each] extends `${infer Kind}?`
    ? Known[Kind & keyof Known]
    : Known[Table[Each] & keyof Known];
};

/** A record with the fields of a table. */
export type RecordOf<Table, Known = FieldTypes> = TypedFields<
  Table,
  Exclude<keyof Table, OptionalFields<Table>>,
  Known
> &
  Partial<TypedFields<Table, OptionalFields<Table>, Known>>;

/** Reads a record. @throws RecordMalformedError (`RECORD_MALFORMED`) if it is not valid. */
export type Decoder<Decoded> = (bytes: Uint8Array) => Decoded;

/** Creates a decoder for records with the fields of a table; other fields are not checked. */
export function decoder<
  Known,
  const Table extends FieldTable<Known>,
  Decoded extends RecordOf<Table, Known>,
>(validators: Validators<Known>, table: Table): Decoder<Decoded> {
  const asRecord = parserFor<Known, Table, Decoded>(validators, table);
  return (bytes) => asRecord(decodeObject(bytes));
}

/**
 * Creates a function that returns a value as a record, or throws a RecordMalformedError
 * (`RECORD_MALFORMED`) that names the first invalid field.
 */
export function parserFor<
  Known,
  const Table extends FieldTable<Known>,
  Decoded extends RecordOf<Table, Known>,
>(validators: Validators<Known>, table: Table): (value: unknown) => Decoded {
  const findInvalidField = invalidFieldFinder(validators, table);
  return (value) => {
    const record = requireObject(value);
    const wrong = findInvalidField(record);
    if (wrong === undefined) return record as Decoded;
    throw malformed(wrong);
  };
}

/** Creates a type guard for objects with the fields of a table. */
export function typeGuardFor<Known, const Table extends FieldTable<Known>>(
  validators: Validators<Known>,
  table: Table,
): (value: unknown) => value is RecordOf<Table, Known> {
  const findInvalidField = invalidFieldFinder(validators, table);
  return (value): value is RecordOf<Table, Known> =>
    isObject(value) && findInvalidField(value) === undefined;
}

/**
 * Creates a function that returns the name of a record's first invalid field. Every record that is
 * read passes through it, and most have few of their optional fields. So it loops over the fields
 * of the record, not over those of the table.
 */
function invalidFieldFinder<Known>(validators: Validators<Known>, table: FieldTable<Known>) {
  const required = Object.keys(table).filter((member) => !table[member]?.endsWith("?"));
  // Without a prototype: a damaged record may have a field such as "constructor".
  const fits: Record<string, (value: unknown) => boolean> = Object.create(null);
  for (const [member, kind] of Object.entries(table)) {
    fits[member] = validators[kind.replace("?", "") as keyof Known];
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
    throw new RecordMalformedError(`The record has unknown version ${String(value.v)}.${cause}`);
  }
  // Drop the version. If the record is stored again, the encoder writes a new `v` before the
  // fields, and a leftover one would come later in the JSON and override it.
  value.v = undefined;
  return value;
}

/** The record versions that this etask reads: one for each level in `compat-levels.ts`. */
export const RECORD_VERSIONS = [1, 2, 3, 4] as const;
const VERSIONS: ReadonlySet<unknown> = new Set(RECORD_VERSIONS);

/** Whether the bytes are a record of a newer etask. It is unreadable here, but not damaged. */
export function isNewerRecord(bytes: Uint8Array): boolean {
  return isNewerVersion(unlessThrows(() => requireObject(decodeJson(bytes)).v));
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

/** Whether a value is a list whose items all pass a test. */
export function isListOf(value: unknown, fits: (item: unknown) => boolean): boolean {
  return Array.isArray(value) && value.every((item) => fits(item));
}
