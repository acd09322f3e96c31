import type { Command } from "commander";
import { InvalidOptionsError } from "../../base/errors.ts";
import type { PauseLimitOptions, SetLimitOptions } from "../../index.ts";
import { durationArgument, ifRevisionOf, ifRevisionOption, wholeNumber } from "../arguments.ts";
import { type Cli, type GlobalOptions, withApp } from "../cli.ts";
import { sayChange } from "./queues-control.ts";

interface KeyArguments extends GlobalOptions {
  readonly key?: string;
  readonly ifRevision?: string;
}

interface SetArguments extends KeyArguments {
  readonly running?: string;
  readonly unfinished?: string;
  readonly ready?: string;
  readonly starts?: string;
  readonly reset?: boolean;
}

interface PauseArguments extends KeyArguments {
  readonly for?: string;
  readonly reason?: string;
  readonly by?: string;
}

const SET_EXAMPLES = `
A limit's type is defined in code. Use the option for that type, which etask limits list shows.
Running tasks continue.

Examples:
  $ etask limits set stripe --starts 50/1m
  $ etask limits set report --key acme --running 5
  $ etask limits set report --key acme --reset
`;

const PAUSE_EXAMPLES = `
Running tasks continue. An existing pause that ends later is not shortened.

Example:
  $ etask limits pause stripe --for 30s --reason 'too many requests'
`;

/** Adds `etask limits set`, `pause`, `resume` and `remove`. */
export function addLimitsControl(limits: Command, cli: Cli): void {
  limits
    .command("set")
    .description("Changes a concurrency or rate limit, for all keys or for one.")
    .argument("<name>", "limit name")
    .option("--running <n>", "concurrency limit: maximum running tasks")
    .option("--unfinished <n>", "maximum tasks that have started but not finished")
    .option("--starts <n/time>", "rate limit: maximum starts per period, such as 100/1m")
    .option("--ready <n>", "round-robin weight: tasks per turn of a key")
    .option("--key <key>", "only for this key")
    .option("--reset", "with --key: remove the override for that key")
    .addOption(ifRevisionOption())
    .addHelpText("after", SET_EXAMPLES)
    .action((name: string, _options, command: Command) =>
      set(cli, name, command.optsWithGlobals<SetArguments>()),
    );
  limits
    .command("pause")
    .description("Pauses a limit, so that no task that uses it starts.")
    .argument("<name>", "limit name")
    .option("--for <duration>", "how long to pause (default: until resumed)")
    .option("--key <key>", "only tasks with this key")
    .option("--reason <text>", "the reason to record")
    .option("--by <text>", "the name to record as the author")
    .addOption(ifRevisionOption())
    .addHelpText("after", PAUSE_EXAMPLES)
    .action((name: string, _options, command: Command) =>
      pause(cli, name, command.optsWithGlobals<PauseArguments>()),
    );
  limits
    .command("resume")
    .description("Resumes a paused limit.")
    .argument("<name>", "limit name")
    .option("--key <key>", "only tasks with this key")
    .addOption(ifRevisionOption())
    .addHelpText("after", "\nExample:\n  $ etask limits resume stripe\n")
    .action((name: string, _options, command: Command) =>
      resume(cli, name, command.optsWithGlobals<KeyArguments>()),
    );
  limits
    .command("remove")
    .description(
      "Removes a limit's settings; the next app that declares the limit stores it again.",
    )
    .argument("<name>", "limit name")
    .addOption(ifRevisionOption())
    .addHelpText("after", "\nExample:\n  $ etask limits remove stripe\n")
    .action((name: string, _options, command: Command) =>
      remove(cli, name, command.optsWithGlobals<KeyArguments>()),
    );
}

async function set(cli: Cli, name: string, given: SetArguments): Promise<void> {
  const options = { ...numberOf(given), ...keyOf(given), ...ifRevisionOf(given) };
  const change = await withApp(cli, given, (app) => app.limits.set(name, options));
  sayChange(cli, whatOf(name, given), change, "is configured");
}

function numberOf(given: SetArguments): Omit<SetLimitOptions, "key" | "ifRevision"> {
  const { running, unfinished, ready, starts, reset = false, key } = given;
  const numbers = Object.entries({ running, unfinished, ready, starts }).filter(
    ([, value]) => value !== undefined,
  );
  const [first, ...more] = numbers;
  if (reset) {
    if (first)
      throw new InvalidOptionsError(
        "--reset cannot be combined with --running, --unfinished, --starts or --ready.",
      );
    if (key === undefined) throw new InvalidOptionsError("--reset requires --key.");
    return { running: null };
  }
  if (!first || more.length > 0) {
    throw new InvalidOptionsError(
      "Pass exactly one of --running, --unfinished, --starts or --ready, matching the limit's type.",
    );
  }
  const [kind, value = ""] = first;
  return { [kind]: kind === "starts" ? value : wholeNumber(`--${kind}`, value) };
}

async function pause(cli: Cli, name: string, given: PauseArguments): Promise<void> {
  const { for: time, reason, by } = given;
  const options: PauseLimitOptions = {
    ...(time !== undefined && { for: durationArgument(time) }),
    ...(reason !== undefined && { reason }),
    ...(by !== undefined && { by }),
    ...keyOf(given),
    ...ifRevisionOf(given),
  };
  const change = await withApp(cli, given, (app) => app.limits.pause(name, options));
  sayChange(cli, whatOf(name, given), change, "is paused");
}

async function resume(cli: Cli, name: string, given: KeyArguments): Promise<void> {
  const options = { ...keyOf(given), ...ifRevisionOf(given) };
  const change = await withApp(cli, given, (app) => app.limits.resume(name, options));
  sayChange(cli, whatOf(name, given), change, "is active");
}

async function remove(cli: Cli, name: string, given: KeyArguments): Promise<void> {
  const change = await withApp(cli, given, async ({ limits }) => {
    const removed = await limits.remove(name, ifRevisionOf(given));
    // Throws if the limit does not exist.
    if (!removed.changed) await limits.get(name);
    return removed;
  });
  sayChange(cli, name, change, "is removed");
}

function keyOf({ key }: KeyArguments): { readonly key?: string } {
  return key === undefined ? {} : { key };
}

function whatOf(name: string, { key }: KeyArguments): string {
  return key === undefined ? name : `${name} for ${key}`;
}
