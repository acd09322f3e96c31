/**
 * Rewrites errors about wrong arguments for the user of the command line, and adds a hint.
 *
 * The error may come from commander (an unknown flag, a missing argument), from the library's
 * validation (whose messages name API options, which are replaced with flags), from a configuration
 * file, or from loading the app module. The hint is a suggested spelling, an example from the
 * command's help, or a pointer to that help.
 */
import { type Command, CommanderError } from "commander";
import { shown } from "../base/values/options.ts";
import { ModuleFailedError } from "./app-module.ts";
import { ConfigFileError } from "./config-file.ts";
import { remedyOf, type Usage } from "./failure.ts";

/** Message and hint for an error about the arguments of `command`. */
export function usageOf(error: Error, command: Command): Usage {
  if (error instanceof ModuleFailedError) {
    const hint = loadingHint(error.cause);
    const { recordedIn } = command.optsWithGlobals();
    const origin = recordedIn ? ` ${recordedIn} names the module; --store URL skips it.` : "";
    return { message: error.message, hint: hint + origin };
  }
  if (error instanceof ConfigFileError) {
    const hint = "See docs/guides/agents-in-other-languages.md for the fields of the file.";
    return { message: error.message, hint };
  }
  if (!(error instanceof CommanderError)) {
    const message = asTyped(error.message, command);
    return { message, hint: exampleFor(message, command) };
  }
  // Commander puts its "(Did you mean …?)" on a second line.
  const [message = "", suggestion] = error.message.replace(/^error: /, "").split("\n");
  return {
    message: explained(error.code, message, command),
    hint:
      equivalentFlagHint(message, command) ??
      suggestion?.replace(/^\(|\)$/g, "") ??
      hintFor(error.code, message, command),
  };
}

function loadingHint(cause: unknown): string {
  const { code, message } = Object(cause);
  if (code === "ERR_UNKNOWN_FILE_EXTENSION" && /"\.(jsx|[cm]?tsx?)"/.test(message)) {
    return "An app module in plain JavaScript is not compiled. Rename it to .jsx or .ts.";
  }
  return remedyOf(cause)?.hint ?? "Set ETASK_DEBUG=1 to see the stack trace.";
}

/** Flags that users know from other task queues, and etask's equivalents. */
const EQUIVALENT_FLAGS = new Map([
  ["--data", "--input"],
  ["--delay", "--in"],
  ["--job-id", "--id"],
]);

function equivalentFlagHint(message: string, command: Command): string | undefined {
  const own = EQUIVALENT_FLAGS.get(/^unknown option '(--[a-z-]+)/.exec(message)?.[1] ?? "");
  return command.options.some(({ long }) => own && long === own) ? `Use ${own}.` : undefined;
}

/** The full name of a command, such as `etask tasks list`. */
export function pathOf(command: Command): string {
  return command.parent ? `${pathOf(command.parent)} ${command.name()}` : command.name();
}

/** Adds to a message the meaning of a missing argument, or the text of surplus ones. */
function explained(code: string, message: string, command: Command): string {
  const { registeredArguments, args } = command;
  if (code === "commander.excessArguments") {
    const taken = registeredArguments.map((each) => `<${each.name()}>`).join(" ") || "none";
    const more = args.slice(registeredArguments.length).map(shown).join(" ");
    return `too many arguments: ${pathOf(command)} takes ${taken}; unexpected: ${more}`;
  }
  if (!/^commander\.(missing|optionMissing)/.test(code)) return message;
  const name = /'(.+)'/.exec(message)?.[1];
  const missing =
    registeredArguments.find((each) => each.name() === name) ??
    command.options.find(({ flags }) => flags === name);
  return missing === undefined ? message : `${message}: ${missing.description}`;
}

function hintFor(code: string, message: string, command: Command): string {
  if (code === "commander.unknownOption")
    return `Run ${pathOf(command)} --help to list its options.`;
  if (code !== "commander.unknownCommand") return exampleFor(message, command);
  const given = command.args[0];
  const elsewhere = command.commands.flatMap((group) =>
    group.commands.filter((each) => each.name() === given).map(pathOf),
  );
  if (elsewhere.length > 1) return `Did you mean one of ${elsewhere.join(", ")}?`;
  if (elsewhere.length === 1) return `Did you mean ${elsewhere[0]}?`;
  return `Run ${pathOf(command)} --help to list its commands.`;
}

/**
 * Replaces the API's names of options (`expiresIn`, `retry.attempts`) with the flags that were
 * typed (`--expires-in`, `--attempts`). Text after "got" is the user's own and stays.
 */
function asTyped(message: string, command: Command): string {
  const flags = new Map(command.options.map((each) => [each.attributeName(), each.long]));
  const joined = (name: string) => name.replace(/\.(.)/g, (_, first) => first.toUpperCase());
  const [rule = "", ...got] = message.split("; got ");
  // First replace the option that begins the message, then any camelCase or dotted name.
  const typed = rule
    .replace(/^[a-z][\w.]*(?= (?:must|goes))/i, (name) => {
      const names = [joined(name), ...name.split(".").reverse()];
      return flags.get(names.find((each) => flags.has(each)) ?? "") ?? name;
    })
    .replace(/(?<![^ ])[a-z]+[.A-Z]\w+/g, (name) => flags.get(joined(name)) ?? name);
  return [typed, ...got].join("; got ");
}

/** An example from the command's help, with the option that the message names, if any. */
function exampleFor(message: string, command: Command): string {
  // Capture the help text, in which examples are the lines that begin with `$`.
  let help = "";
  const writeOut = (text: string) => {
    help += text;
  };
  command.configureOutput({ writeOut }).outputHelp();
  const examples = [...help.matchAll(/^ {2}\$ (.+)$/gm)].map(([, example = ""]) => example);
  const option = /(?<![^ '])--[a-z-]+/.exec(message)?.[0];
  const fitting = examples
    // After a JSON error, skip examples in single quotes, which this shell may not support.
    .filter((each) => !(message.includes("must be JSON") && each.includes("'{")))
    .find((each) => !option || each.split(" ").includes(option));
  if (fitting !== undefined) return `For example: ${fitting}`;
  return `Run ${pathOf(command)} --help for details on ${option ?? "its options"}.`;
}
