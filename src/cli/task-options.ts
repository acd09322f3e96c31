import { type Command, Option } from "commander";
import type { DelayOptions, ScheduleSettings } from "../index.ts";
import { OPTION_TABLE, type OptionFlag, type OptionRow } from "../task/define/enqueue-options.ts";
import { collectOption, durationArgument, headersOf, wholeNumber } from "./arguments.ts";

/** Converts the value of a flag for the API; all other values are text, or `true`. */
const READERS: Readonly<Record<string, (flag: string, given: never) => unknown>> = {
  "<n>": wholeNumber,
  "<duration>": (_flag, given: string) => durationArgument(given),
  "<key=value>": (_flag, pairs: readonly string[]) => headersOf(pairs),
};

/** Options of a task, whether it is enqueued once or by a schedule. */
const FLAGS = Object.entries<OptionRow>(OPTION_TABLE).flatMap(([name, { flag }]) =>
  flag ? [{ name, flag, option: optionOf(flag) }] : [],
);

function optionOf({ name, help, choices }: OptionFlag): Option {
  const option = new Option(name, help);
  if (name.endsWith("<key=value>")) option.argParser(collectOption);
  return choices ? option.choices(choices) : option;
}

/** Adds the options of a task to a command. */
export function addTaskOptions(command: Command): Command {
  for (const { option } of FLAGS) command.addOption(option);
  return command;
}

/** Converts a command's options of a task to those of the API. */
export function taskOptionsOf(given: object): DelayOptions & ScheduleSettings {
  const values = given as Readonly<Record<string, unknown>>;
  const chosen = FLAGS.flatMap(({ name, flag, option }) => {
    const value = values[option.attributeName()];
    if (value === undefined) return [];
    const [text = "", takes = ""] = flag.name.split(" ");
    const read = READERS[takes]?.(text, value as never) ?? value;
    return [[name, flag.member === undefined ? read : { [flag.member]: read }]];
  });
  return Object.fromEntries(chosen);
}
