import type { Command } from "commander";
import { byWhom } from "../../base/by-whom.ts";
import { ageText } from "../../base/duration.ts";
import { firstFew } from "../../base/first-few.ts";
import { numberText } from "../../broker/limits/limit-view.ts";
import type { LimitDetail, LimitKind, LimitPauseView, LimitView } from "../../index.ts";
import { atOf, pageOf, pastOption } from "../arguments.ts";
import { type Cli, type GlobalOptions, withApp } from "../cli.ts";
import { addLimitsControl } from "./limits-control.ts";

interface GetArguments extends GlobalOptions {
  readonly at?: string;
}

interface ListArguments extends GetArguments {
  readonly limit?: string;
  readonly cursor?: string;
}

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
  limits
    .command("list")
    .description("Lists limits, sorted by name.")
    .option("--limit <n>", "page size, 1 to 1000 (default: 100)")
    .option("--cursor <name>", "continue after this name")
    .addOption(pastOption())
    .addHelpText("after", "\nExample:\n  $ etask limits list\n")
    .action((_options, command: Command) => list(cli, command.optsWithGlobals<ListArguments>()));
  limits
    .command("get")
    .description("Shows a limit and, per key, the tasks that hold it and the number waiting.")
    .argument("<name>", "limit name")
    .addOption(pastOption())
    .addHelpText("after", "\nExample:\n  $ etask limits get stripe\n")
    .action((name: string, _options, command: Command) =>
      get(cli, name, command.optsWithGlobals<GetArguments>()),
    );
  addLimitsControl(limits, cli);
}

async function list(cli: Cli, given: ListArguments): Promise<void> {
  const { output } = cli;
  const page = await withApp(cli, { ...given, reads: true }, (app) =>
    app.limits.list(pageOf(given)),
  );
  const now = cli.clock.now();
  if (output.json) for (const view of page.items) output.record(view);
  else if (page.items.length > 0) {
    const rows = page.items.map((view) => [
      view.limit,
      allAllowText(view),
      usedText(view),
      String(view.waiting),
      pausesText(view.paused, now),
    ]);
    output.table(["LIMIT", "ALLOWS", "IN USE", "WAITING", "PAUSED"], rows);
  } else output.note("No limits: no app using this store has declared one.");
  if (page.cursor !== undefined) {
    output.note(`More results: add --cursor ${page.cursor}`, { cursor: page.cursor });
  }
}

async function get(cli: Cli, name: string, given: GetArguments): Promise<void> {
  const { output } = cli;
  const view = await withApp(cli, { ...given, reads: true }, (app) =>
    app.limits.get(name, atOf(given)),
  );
  if (output.json) {
    output.record(view);
    return;
  }
  const now = cli.clock.now();
  const { perKey } = view;
  const paused = view.paused.find(({ key }) => key === undefined);
  const [whole] = perKey.filter(({ key }) => key === undefined);
  const lines: (readonly [string, string])[] = [
    ["limit", view.limit],
    ["allows", allAllowText(view)],
    ["in use", usedText(view)],
    ["waiting", String(view.waiting)],
    ["paused", paused ? pauseText(paused, now) : "-"],
    ...(whole ? [["tasks", tasksText(whole.tasks, whole.used)] as const] : []),
    ["revision", String(view.revision)],
  ];
  for (const [label, text] of lines) output.line(`${label.padEnd(10)}${text}`);
  const rows = keyRows(view, now);
  if (rows.length > 0) {
    output.table(["KEY", "ALLOWS", "IN USE", "WAITING", "PAUSED", "TASKS"], rows);
  }
  if (view.moreKeys) output.note("Not all keys are shown.");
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

function tasksText(tasks: readonly string[], used: number): string {
  if (tasks.length === 0) return "-";
  const more = used - Math.min(3, tasks.length);
  return more > 0 ? `${tasks.slice(0, 3).join(", ")} and ${more} more` : firstFew(tasks);
}

/** What a limit allows, in terms of the options of `set`. */
function allowsText(kind: LimitKind, number: Parameters<typeof numberText>[0]): string {
  return `${kind} ${numberText(number)}`;
}

function allAllowText(view: LimitView): string {
  return `${allowsText(view.kind, view)}${view.keyed ? " per key" : ""}`;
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
