/**
 * Generates command-line flags from the fields of an operation, an entry in the table that also
 * defines the HTTP API. For example, the field `expiresIn` becomes `--expires-in <duration>`.
 *
 * `addFlags` registers the flags with commander, and returns a reader. After parsing, the command
 * calls the reader to convert the typed texts into the operation's input object.
 */
import { type Command, InvalidArgumentError, Option } from "commander";
import type { Field, FieldType } from "../app/operations/field.ts";
import type { OperationInput } from "../app/operations/operation.ts";
import { collectOption, durationArgument, readInput, wholeNumber } from "./arguments.ts";
import type { Cli } from "./cli.ts";

/** The options of a command, as commander has parsed them. */
export type GivenFlags = Readonly<Record<string, unknown>>;

/** Reads the values of some flags. */
export type FlagReader = (given: GivenFlags, cli: Cli) => Promise<OperationInput>;

/** Overrides the flag name of a field; `false` means that the field has no flag. */
export type FlagNames = Readonly<Record<string, string | false>>;

type ValueReader = (flags: GivenFlags, cli: Cli) => unknown;
type Reader = (text: string, flag: string, cli: Cli) => unknown;

/** A field that only the command has, or that it reads in its own way. */
export interface FlagField extends Field {
  readonly read?: Reader;
  /** The value `none` is read as `null`. */
  readonly none?: true;
  readonly fields?: FlagFields;
}

/** The fields of a command by their names. */
export type FlagFields = Readonly<Record<string, FlagField>>;

/** For each field type, the placeholder shown in help and the function that parses a value. */
const TYPES: Readonly<Record<FieldType, readonly [label: string, read?: Reader]>> = {
  text: ["text"],
  texts: ["text"],
  integer: ["n", (text, flag) => wholeNumber(flag, text)],
  boolean: [""],
  duration: ["duration", durationArgument],
  time: ["time"],
  age: ["time", durationArgument],
  moment: ["moment", (text) => (/^\d+$/.test(text) ? Number(text) : text)],
  json: ["json", (text, flag, { stdin }) => readInput(text, stdin, flag)],
};

/** Adds a flag for each field. Flags of nested fields are prefixed with their parent's name. */
export function addFlags(
  command: Command,
  fields: FlagFields,
  names: FlagNames = {},
  prefix = "--",
): FlagReader {
  const addFlag = (flag: string, name: string, field: FlagField): ValueReader => {
    if (field.fields) {
      const readNested = addFlags(command, field.fields, {}, `${flag}-`);
      return async (flags, cli) => {
        const nested = await readNested(flags, cli);
        return Object.keys(nested).length > 0 ? nested : undefined;
      };
    }
    if (field.negation) {
      const negated = new Option(flag.replace("--", "--no-"), field.negation);
      command.addOption(negated);
      return (flags) => (flags[negated.attributeName()] === false ? false : undefined);
    }
    const option = optionOf(flag, field);
    // `--at` and `--in` both set the start time, so they exclude each other.
    command.addOption(name === "at" && "in" in fields ? option.conflicts("in") : option);
    const convert = field.read ?? TYPES[field.type][1];
    return ({ [option.attributeName()]: value }, cli) => {
      if (field.none && value === "none") return null;
      return convert && typeof value === "string" ? convert(value, flag, cli) : value;
    };
  };
  const readers = Object.entries(fields).flatMap(([name, field]) => {
    const flag = names[name] ?? prefix + name.replace(/[A-Z]/g, (each) => `-${each.toLowerCase()}`);
    return flag === false ? [] : { name, read: addFlag(flag, name, field) };
  });
  return async (flags, cli) => {
    const input: Record<string, unknown> = {};
    for (const { name, read } of readers) {
      const value = await read(flags, cli);
      if (value !== undefined) input[name] = value;
    }
    return input;
  };
}

function optionOf(
  flag: string,
  { type, help, label = TYPES[type][0], list, choices, scope }: Field,
): Option {
  const value = type === "boolean" ? "" : ` <${label}${list ? "..." : ""}>`;
  const note = type === "json" ? "; JSON, @FILE, or - for stdin" : list ? "; takes several" : "";
  const option = new Option(flag + value, help + note);
  if (type === "texts") option.argParser(collectOption).description += "; repeatable";
  // A `scope` field restricts which tasks the command affects.
  if (scope) option.argParser(onlyOnce);
  return choices ? option.choices(choices) : option;
}

/** Rejects a repeated flag, whose last value could select tasks that the first one excluded. */
function onlyOnce(text: string, before: string | undefined): string {
  if (before === undefined) return text;
  throw new InvalidArgumentError("Pass this option only once.");
}
