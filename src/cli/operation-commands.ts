/**
 * Generates commands from `OPERATIONS`, the table that also defines the HTTP API. For example, the
 * operation `queues.pause` becomes `etask queues pause`.
 *
 * A generated command takes its arguments, flags and description from the table. When run, it opens
 * the app, performs the operation and prints the result as JSON. A {@link Presentation} customizes
 * one command, usually with examples and with output for people.
 */

import { userInfo } from "node:os";
import type { Command } from "commander";
import type { App } from "../app/app.ts";
import {
  type CallContext,
  knownInput,
  type Operation,
  type OperationInput,
  onlyReads,
  withAuthor,
} from "../app/operations/operation.ts";
import { OPERATIONS } from "../app/operations/table.ts";
import { shellOption } from "../base/text/shell-word.ts";
import { unlessThrows } from "../base/unless-throws.ts";
import type { Page } from "../index.ts";
import { type Cli, storeChoiceOf, withApp } from "./cli.ts";
import { addFlags, type FlagNames, type FlagReader, type GivenFlags } from "./flags.ts";
import { addQueueOfId, adviceForQueue, taskIdIn } from "./job-id.ts";
import { unstoredAdvice } from "./recorded-app.ts";

/** A run of a command, with the open app. */
export interface CommandRun {
  readonly cli: Cli;
  readonly app: App;
  /** All parsed flags, including the global ones. */
  readonly given: GivenFlags;
  /** The operation's input, built from the arguments and flags. */
  readonly input: OperationInput;
}

/** What a command adds to its operation. */
export interface Presentation {
  /** Text for the end of its help. */
  readonly notes?: string;
  readonly examples?: readonly string[];
  readonly flags?: FlagNames;
  /** Adds flags that match no field, and returns a function that reads them into the input. */
  readonly moreFlags?: (command: Command) => FlagReader | undefined;
  /** Prints the result for people. With `--json`, the result is printed, or each of its items. */
  readonly render?: (cli: Cli, result: never, input: never, run: CommandRun) => void;
  /** Replaces the default code that performs the operation and prints its result. */
  readonly act?: (run: CommandRun) => Promise<void>;
}

/** A presentation, a function that adds the command itself, or `false` for no command. */
export type Presentations = Readonly<
  Record<string, Presentation | ((group: Command, cli: Cli) => void) | false>
>;

/** Adds a subcommand for each operation of a group such as `etask queues`. */
export function addOperations(group: Command, cli: Cli, presentations: Presentations): void {
  const noun = `${group.name()}.`;
  for (const name of Object.keys(OPERATIONS).filter((each) => each.startsWith(noun))) {
    const shown = presentations[name.slice(noun.length)] ?? {};
    if (typeof shown === "function") shown(group, cli);
    else if (shown) addOperation(group, cli, name, shown);
  }
}

/** Adds a command with the name and the description of an operation, and nothing else. */
export function commandFor(
  group: Command,
  name: string,
  { notes, examples = [] }: Presentation,
): Command {
  const command = group.command(name.split(".")[1] ?? "").description(operationOf(name).help);
  const lines = examples.map((each) =>
    `  $ etask ${group.name()} ${command.name()} ${each}`.trimEnd(),
  );
  const title = lines.length === 1 ? "Example:" : "Examples:";
  const parts = [notes?.trim(), lines.length > 0 && [title, ...lines].join("\n")].filter(Boolean);
  return command.addHelpText("after", `\n${parts.join("\n\n")}\n`);
}

/** The entry of an operation that exists. */
export function operationOf(name: string): Operation {
  return OPERATIONS[name] as Operation;
}

/**
 * Validates the input's fields and runs an operation. Where the operation records who did it, the
 * default is the system user. If it fails because a schedule or limit is declared in the app module
 * but not stored yet, a note says so.
 */
export function perform<Result>(
  { cli, app }: Pick<CommandRun, "cli" | "app">,
  name: string,
  input: OperationInput,
  caller: Omit<CallContext, "clock"> = {},
): Promise<Result> {
  const operation = operationOf(name);
  const known = knownInput(name, operation, input);
  const checked = withAuthor(name, operation, known, (by) => by ?? systemUser(cli)) as never;
  const result = operation.run(app, checked, { clock: cli.clock, ...caller }) as Promise<Result>;
  return result.catch((error) => {
    const advice = cli.recordedApp && unstoredAdvice(cli.recordedApp, error, input.name);
    if (advice) cli.output.note(advice);
    throw error;
  });
}

/** Opens the app for an operation, with the module of `--app` if that is given. */
export async function runWithApp(
  { cli, given, input }: Omit<CommandRun, "app">,
  name: string,
  use: (run: CommandRun) => Promise<void>,
): Promise<void> {
  const reads = onlyReads(operationOf(name));
  const chosen = reads ? await storeChoiceOf(cli, given) : given;
  // An explicit `--app` stores the module's limits and schedules first, so that the operation can
  // change them. Otherwise, only an operation with `createsStore` creates a missing store.
  const declares = chosen.app !== undefined && chosen.recordedIn === undefined;
  const addsNothing = !declares && !operationOf(name).createsStore;
  await withApp(cli, { ...chosen, addsNothing }, async (app) => {
    for (const queue of [Object(input.filter).queue ?? input.queue ?? []].flat()) {
      // The command reports a store that fails.
      const advice = await adviceForQueue(app, queue).catch(() => undefined);
      if (advice) cli.output.note(advice);
    }
    await use({ cli, app, given: chosen, input });
  });
}

/** Prints a result with `render`, or else as JSON, with one line per item if it is a page. */
export function print(run: CommandRun, result: unknown, render: Presentation["render"]): void {
  const { output } = run.cli;
  const { items, cursor, revision } = result as Partial<Page<unknown>>;
  if (render && !output.json) render(run.cli, result as never, run.input as never, run);
  else for (const each of items ?? [result]) output.record(each);
  if (items && cursor !== undefined) {
    output.note(`More results: add ${shellOption("--cursor", cursor)}`, { cursor, revision });
  }
}

function addOperation(group: Command, cli: Cli, name: string, shown: Presentation): void {
  const { args = {}, options = {} } = operationOf(name);
  const command = commandFor(group, name, shown);
  const named = Object.entries(args).filter(([arg]) => shown.flags?.[arg] !== false);
  for (const [arg, { help }] of named) command.argument(`<${arg}>`, help);
  const readers = [addFlags(command, options, shown.flags), shown.moreFlags?.(command)];
  const takesTaskId = name.startsWith("tasks.") && "id" in args;
  if (takesTaskId) addQueueOfId(command);
  command.action(async () => {
    const given = command.optsWithGlobals();
    const input = Object.fromEntries(named.map(([arg], at) => [arg, command.processedArgs[at]]));
    for (const read of readers) Object.assign(input, await read?.(given, cli));
    await runWithApp({ cli, given, input }, name, async (run) => {
      if (takesTaskId) input.id = await taskIdIn(run.app, given.queue, input.id);
      if (shown.act) await shown.act(run);
      else print(run, await perform(run, name, input), shown.render);
    });
  });
}

/** Prints the state (`what`) of a queue or limit, and whether the command changed it. */
export function printChanged(what: string): NonNullable<Presentation["render"]> {
  return ({ output }, change: { changed: boolean; revision: number }, input: OperationInput) => {
    const name = [input.queue ?? input.name, input.key].filter(Boolean).join(" for ");
    if (change.changed) output.line(`${name} ${what} as of revision ${change.revision}`);
    else output.line(`${name} ${what} already; nothing changed`);
  };
}

/** The name of whoever runs the command, also through `sudo`. */
function systemUser({ env }: Cli): string {
  const name = env.SUDO_USER || env.USER || unlessThrows(() => userInfo().username);
  // A container may run under a user id that has no name.
  return name ?? `uid ${process.getuid?.()}`;
}
