/**
 * Defines the flags for a task's options, such as `--queue`, `--attempts` and `--header`, which
 * `etask enqueue` and the schedule commands share. Most flags are generated from the fields of the
 * HTTP API. Each function adds the flags to a command, and returns a reader that converts the
 * parsed flags into the options of `delay`.
 */
import { type Command, Option } from "commander";
import { field, onlyFields, textField } from "../app/operations/field.ts";
import { DELAY_FIELDS, FLAGGED_OPTIONS, withoutDefaults } from "../app/operations/fields.ts";
import { collectOption, headersOf } from "./arguments.ts";
import { addFlags, type FlagFields, type FlagReader } from "./flags.ts";

/**
 * The flags that differ from the fields of the HTTP API. If an option takes an object, its flag
 * sets only the most commonly used field.
 */
const OWN_FLAGS: Readonly<Record<string, FlagFields>> = {
  preempt: {
    preempt: field(
      "boolean",
      "with --when idle: stop and requeue the task when its host gets busy",
    ),
  },
  timeout: { timeout: field("duration", "time limit per attempt") },
  retry: { attempts: field("integer", "total attempts, including the first (default: 1)") },
  retention: {
    retention: field(
      "duration",
      "how long the finished task is kept (default: 1h after a success, or 4d with --id; else 7d)",
    ),
  },
  unique: {
    unique: textField(
      "key",
      "deduplication key: create no task while another with this key is unfinished",
    ),
  },
  // `--header` is added below.
  headers: {},
};

function flagsOf(options: readonly string[]): FlagFields {
  const flags = options.map((option) => OWN_FLAGS[option] ?? onlyFields(DELAY_FIELDS, [option]));
  return Object.assign({}, ...flags);
}

/** Adds the flags that change these options of a schedule's tasks. */
export function addEditedOptions(command: Command, options: readonly string[]): FlagReader {
  const read = addFlags(command, withoutDefaults(flagsOf(options)));
  return async (given, cli) => {
    const { attempts, ...changes } = await read(given, cli);
    return { ...changes, ...(attempts !== undefined && { retry: { attempts } }) };
  };
}

/** Adds the options of a task, whether it is enqueued once or by a schedule. */
export function addTaskOptions(command: Command): FlagReader {
  const read = addFlags(command, flagsOf(FLAGGED_OPTIONS.both), { tags: "--tag" });
  const help = "header that the handler reads from ctx.headers; repeatable";
  command.option("--header <key=value>", help, collectOption);
  const none = new Option("--no-unique", "no deduplication key, whatever the definition has");
  // Commander would treat `--no-unique` as a value of `--unique`. As a separate option, it can be
  // combined with the flags that exclude `--unique`.
  none.negate = false;
  command.addOption(none.conflicts("unique"));
  return async (given, cli) => {
    const { attempts, ...options } = await read(given, cli);
    return {
      ...options,
      ...(given.noUnique === true && { unique: false }),
      ...(attempts !== undefined && { retry: { attempts } }),
      ...(given.header !== undefined && { headers: headersOf(given.header as string[]) }),
    };
  };
}
