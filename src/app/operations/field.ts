/**
 * Describes the inputs of operations. An operation, such as `tasks.cancel`, is an entry in
 * `table.ts` that is offered as a method, a command and an HTTP route. Each of its arguments and
 * options is a `Field`, from which the command's flags, its help and the OpenAPI schema are
 * generated.
 */

import type { Right } from "../../base/security/rights.ts";

/**
 * What a field takes. `time` is an instant, `age` an instant or how long ago it was, and `moment`
 * an age or a revision. `texts` is always an array, and a repeatable flag.
 */
export type FieldType =
  "text" | "texts" | "integer" | "boolean" | "duration" | "time" | "age" | "moment" | "json";

/** A field of an operation's input. It yields a flag of the command and a schema in OpenAPI. */
export interface Field {
  readonly type: FieldType;
  readonly help: string;
  /** What the command's help calls its value. */
  readonly label?: string;
  /** For a boolean that is true by default: the help of its flag, which is `--no-…`. */
  readonly negation?: string;
  /** The allowed values. */
  readonly choices?: readonly string[];
  /** Whether the field takes a list of values as well as a single one. */
  readonly list?: boolean;
  /** The maximum length of that list in one HTTP request. */
  readonly itemsMax?: number;
  /** Set if `null` is a value of the field. Otherwise `null` counts as not given. */
  readonly nullable?: true;
  /**
   * Set for a tag, and for the filter of a bulk change. An empty or repeated value is then refused,
   * because dropping it would select other tasks too.
   */
  readonly scope?: true;
  /** Set if a `scope` field takes the empty text, which selects everybody's tasks on purpose. */
  readonly mayBeEmpty?: true;
  /** If the value is an object: its fields. */
  readonly fields?: InputFields;
  /** A permission that a caller needs to give this field, besides that of the operation. */
  readonly right?: Right;
}

/** Fields by their names. */
export type InputFields = Readonly<Record<string, Field>>;

/** A field that takes something other than text. */
export function field(type: FieldType, help: string, more: Partial<Field> = {}): Field {
  return { type, help, ...more };
}

/** A field that takes text. */
export function textField(label: string, help: string, more: Partial<Field> = {}): Field {
  return field("text", help, { label, ...more });
}

/** Copies the fields, and adds the properties of `more` to each. */
export function eachWith(fields: InputFields, more: Partial<Field>): InputFields {
  return Object.fromEntries(
    Object.entries(fields).map(([name, one]) => [name, { ...one, ...more }]),
  );
}

/** The fields with these names. */
export function onlyFields(fields: InputFields, names: readonly string[]): InputFields {
  return Object.fromEntries(Object.entries(fields).filter(([name]) => names.includes(name)));
}

/** A field that takes a user's data, such as an input or a result: any JSON, including `null`. */
export function payloadField(help: string): Field {
  return field("json", help, { nullable: true });
}
