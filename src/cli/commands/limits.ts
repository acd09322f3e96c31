/**
 * Defines `etask limits`. `addOperations` generates the subcommands and their flags from the app's
 * table of operations; this file adds their examples and formats their output.
 */
import type { Command } from "commander";
import { InvalidOptionsError } from "../../base/errors.ts";
import { byWhom } from "../../base/text/by-whom.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { ageText } from "../../base/time/duration.ts";
import { nodePermitText, numberText } from "../../broker/limits/limit-view.ts";
import type { LimitDetail, LimitKind, LimitPauseView, LimitView, Page } from "../../index.ts";
import type { Cli } from "../cli.ts";
import type { GivenFlags } from "../flags.ts";
import { addOperations, printChanged } from "../operation-commands.ts";

const SET_NOTES = `
A limit's type is defined in code. Use the option for that type, which etask limits list shows.
Running tasks continue.
`;

const EXAMPLES = `
Tasks declare their limits in code, and an app stores them when it starts. A value set here
applies until the code declares a different one.

Examples:
  $ etask limits list
  $ etask limits pause stripe --for 30s --reason 'too many requests'
`;

/** Adds `etask limits` with its subcommands. */
export function addLimits(program: Command, cli: Cli): void {
  const limits = program
    .command("limits")
    .summary("list, set and pause concurrency and rate limits")
    .description("Manages concurrency limits and rate limits.")
    .addHelpText("after", EXAMPLES);
  addOperations(limits, cli, {
    list: { examples: [""], render: printLimits },
    get: { examples: ["stripe", "report --key acme"], render: printLimit },
    set: {
      notes: SET_NOTES,
      examples: [
        "stripe --starts 50/1m",
        "report --key acme --running 5",
        "report --key acme --reset",
      ],
      moreFlags: (command) => {
        command.option("--reset", "with --key: remove the override for that key");
        return async (given) => resetIn(given);
      },
      render: printChanged("is configured"),
    },
    pause: {
      notes: "Running tasks continue. An existing pause that ends later is not shortened.",
      examples: ["stripe --for 30s --reason 'too many requests'"],
      render: printChanged("is paused"),
    },
    resume: { examples: ["stripe"], render: printChanged("is active") },
    remove: { examples: ["stripe"], render: printChanged("is removed") },
  });
}

/**
 * Validates the flags of `limits set`, and returns what `--reset` adds to the operation's input: a
 * `null`, which removes the key's override.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) unless there is one number, or `--reset`.
 */
function resetIn({ running, unfinished, ready, starts, reset, key }: GivenFlags) {
  const { length } = [running, unfinished, ready, starts].filter((each) => each !== undefined);
  const flags = "--running, --unfinished, --starts or --ready";
  if (!reset) {
    if (length === 1) return {};
    throw new InvalidOptionsError(`Pass exactly one of ${flags}, matching the limit's type.`);
  }
  if (length > 0) throw new InvalidOptionsError(`--reset cannot be combined with ${flags}.`);
  if (key === undefined) throw new InvalidOptionsError("--reset requires --key.");
  return { running: null };
}

function printLimits({ output, clock }: Cli, { items }: Page<LimitView>): void {
  const rows = items.map((view) => [
    view.limit,
    limitAllowsText(view),
    usedText(view),
    String(view.waiting),
    pausesText(view.paused, clock.now()),
  ]);
  const none = "No limits: no app using this store has declared one.";
  output.table(["LIMIT", "ALLOWS", "IN USE", "WAITING", "PAUSED"], rows, none);
}

function printLimit({ output, clock }: Cli, view: LimitDetail): void {
  const now = clock.now();
  const { perKey } = view;
  const paused = view.paused.find(({ key }) => key === undefined);
  // The entry without a key describes the limit as a whole.
  const [whole] = perKey.filter(({ key }) => key === undefined);
  const facts = {
    limit: view.limit,
    allows: limitAllowsText(view),
    "in use": usedText(view),
    waiting: String(view.waiting),
    paused: paused ? pauseText(paused, now) : "-",
    tasks: whole && tasksText(whole.tasks, whole.used),
    revision: String(view.revision),
  };
  output.facts(facts, 10);
  output.table(["KEY", "ALLOWS", "IN USE", "WAITING", "PAUSED", "TASKS"], keyRows(view, now));
  for (const permit of view.nodes ?? []) output.line(nodePermitText(permit));
  if (view.moreKeys) {
    output.note(`Not all keys are shown. To find one: etask limits get ${view.limit} --key KEY`);
  }
}

function keyRows({ kind, perKey }: LimitDetail, now: number): string[][] {
  return perKey.flatMap((each) => {
    if (each.key === undefined) return [];
    const { key, used, waiting, paused, tasks } = each;
    const text = paused ? pauseText(paused, now) : "-";
    const allows = allowsText(kind, each);
    return [[key, allows, String(used), String(waiting), text, tasksText(tasks, used)]];
  });
}

/** Names up to three of the tasks that use a limit, and counts the rest. */
function tasksText(tasks: readonly string[], used: number): string {
  if (tasks.length === 0) return "-";
  const more = used - Math.min(3, tasks.length);
  return more > 0 ? `${tasks.slice(0, 3).join(", ")} and ${more} more` : firstFew(tasks);
}

/** What a limit allows, in terms of the options of `set`. */
function allowsText(kind: LimitKind, number: Parameters<typeof numberText>[0]): string {
  return `${kind} ${numberText(number)}`;
}

function limitAllowsText(view: LimitView): string {
  return `${allowsText(view.kind, view)}${view.budget ? " by cost" : ""}${view.keyed ? " per key" : ""}`;
}

function usedText({ kind, used, usedExact }: LimitView): string {
  // Limits of this kind have no permits.
  return kind === "ready" ? "-" : `${used}${usedExact ? "" : "+"}`;
}

function pausesText(paused: readonly LimitPauseView[], now: number): string {
  const all = paused.find(({ key }) => key === undefined);
  if (all) return pauseText(all, now);
  if (paused.length === 0) return "-";
  return paused.length === 1 ? `for ${paused[0]?.key}` : `for ${paused.length} keys`;
}

function pauseText(pause: LimitPauseView, now: number): string {
  const { at, until } = pause;
  const time = until
    ? `for another ${ageText(until.getTime() - now)}`
    : `${ageText(now - at.getTime())} ago`;
  return `${time}${byWhom(pause)}`;
}
