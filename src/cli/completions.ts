/**
 * Computes the suggestions for shell completion. It walks the words typed so far through
 * commander's definition of the program, to find the current command and whether an option is
 * waiting for its value, and then lists the words that may come next.
 */
import type { Command, Option } from "commander";

/** A possible next word of a command line, with its description. */
export interface Completion {
  readonly word: string;
  readonly about: string;
}

/**
 * The possible next words, from the program's definition: commands, options, or an option's
 * choices.
 *
 * @param typed the words after the program's name; the last one is incomplete and may be empty
 */
export function completionsFor(program: Command, typed: readonly string[]): readonly Completion[] {
  const before = typed.slice(typed[0] === "help" ? 1 : 0, -1);
  const current = typed.at(-1) ?? "";
  let command = program;
  // The option whose value comes next, if any.
  let option: Option | undefined;
  for (const word of before) {
    if (word.startsWith("-")) option = optionTakingValue(command, word);
    else if (option === undefined) command = subcommandNamed(command, word) ?? command;
    else if (!option.variadic) option = undefined;
  }
  // For a word such as `--state=fa`, `assigned` is `--state=`.
  const [, assigned] = /^(--[^=]+=)/.exec(current) ?? [];
  const all = assigned
    ? valuesOf(optionTakingValue(command, assigned.slice(0, -1)), assigned)
    : option && !current.startsWith("-")
      ? valuesOf(option)
      : wordsFor(command, current);
  return all.filter(({ word }) => word.startsWith(current));
}

/** The options if a dash was typed or nothing else fits; otherwise subcommands and arguments. */
function wordsFor(command: Command, current: string): readonly Completion[] {
  const { commands, registeredArguments } = command;
  const nothingElse = commands.length + registeredArguments.length === 0;
  if (current.startsWith("-") || nothingElse) {
    return optionsOf(command).map(({ long, short, description }) => ({
      word: long ?? short ?? "",
      about: description,
    }));
  }
  const subcommands = command.createHelp().visibleCommands(command);
  return [
    ...subcommands.map((each) => ({
      word: each.name(),
      about: each.summary() || each.description(),
    })),
    ...registeredArguments.flatMap(({ argChoices = [], description }) =>
      argChoices.map((word) => ({ word, about: description })),
    ),
  ];
}

function valuesOf(option: Option | undefined, before = ""): readonly Completion[] {
  const { argChoices = [], description = "" } = option ?? {};
  return argChoices.map((choice) => ({ word: before + choice, about: description }));
}

/** The option with this long flag, if it takes a value. */
function optionTakingValue(command: Command, flag: string): Option | undefined {
  return optionsOf(command).find((each) => each.long === flag && (each.required || each.optional));
}

function optionsOf(command: Command): readonly Option[] {
  const help = command.createHelp();
  return [...help.visibleOptions(command), ...help.visibleGlobalOptions(command)];
}

function subcommandNamed(command: Command, name: string): Command | undefined {
  return command.commands.find((each) => each.name() === name);
}
