/**
 * Formats tasks for the command line: `taskTable` for lists, `printTask` for the details of one
 * task, and `printActions` for the record of who has done what to it. `Facts` are labelled values,
 * printed one per line; those that are `undefined` are left out.
 */

import { byWhom } from "../base/text/by-whom.ts";
import { printable, shortened } from "../base/text/printable.ts";
import { shellWord } from "../base/text/shell-word.ts";
import { ageText, durationText } from "../base/time/duration.ts";
import type { ActionLog, AttemptView, TaskFailure, TaskView } from "../index.ts";
import { redactStoreUrl } from "../store/store-url.ts";
import { failureText } from "../task/failure.ts";
import { awaitedNodeText } from "../task/nodes/node-names.ts";
import { labelOf } from "../task/read/label.ts";
import type { Facts, Output } from "./output.ts";

/** A table of tasks, at most {@link TABLE_WIDTH} characters wide unless ids or tags are long. */
export function taskTable(tasks: readonly TaskView[], now: number): [string[], string[][]] {
  const titles = ["ID", "NAME", "QUEUE", "STATE", "AGE"];
  const rows = tasks.map((task) => [
    task.id,
    nameCell(task.name, labelOf(task)),
    task.queue,
    task.state,
    ageText(now - task.createdAt.getTime()),
  ]);
  const widths = titles.map((_, column) =>
    Math.max(...[titles, ...rows].map((row) => row[column]?.length ?? 0)),
  );
  const used = widths.reduce((sum, width) => sum + width + 2, 0);
  const available = Math.max(DETAIL_WIDTH_MIN, TABLE_WIDTH - used);
  const details = tasks.map((task) => {
    const [node, detail] = [nodeText(task), detailOf(task, now)];
    // The node is never cut off.
    const width = Math.max(available, node.length + 3);
    return shortened([node, detail].filter(Boolean).join(": "), width);
  });
  const tags = tasks.map((task) => shortened(tagWords(task.tags).join(" "), TAGS_WIDTH_MAX));
  const last = tags.some(Boolean) ? ["DETAIL", "TAGS"] : ["DETAIL"];
  const whole = rows.map((row, index) => [...row, details[index] ?? "", tags[index] ?? ""]);
  return [[...titles, ...last], whole.map((row) => row.slice(0, titles.length + last.length))];
}

/** The column NAME of a list: the task's type, and its label if it has one. */
export function nameCell(name: string, label: string | undefined): string {
  return label === undefined ? name : `${name}: ${shortened(label, NAME_LABEL_WIDTH_MAX)}`;
}

/** Tags as words that can be pasted after `--tag`. */
export function tagWords(tags: readonly string[] = []): string[] {
  return tags.map(shellWord);
}

const TABLE_WIDTH = 100;
const DETAIL_WIDTH_MIN = 24;
const TAGS_WIDTH_MAX = 60;
const NAME_LABEL_WIDTH_MAX = 40;
const LABEL_WIDTH = 11;

/** The task's node: "at NODE" if it runs or ran there, "for NODE" if it is only meant to. */
function nodeText(task: TaskView): string {
  const { node, agent, state } = task;
  if (task.waitsForNode) return `waits for ${awaitedNodeText(task)}`;
  const isThere = node === agent && state !== "pending" && state !== "scheduled";
  return node ? `${isThere ? "at" : "for"} ${node}` : "";
}

/** Shown instead of the progress when a failure has stopped a workflow's `ctx.map`. */
export const STOPPING = "stopping after a failure";

/** The most useful detail for a task's state: why it failed, its progress, or when it runs. */
function detailOf(task: TaskView, now: number): string {
  const { state, progress, dueAt, error, waitsFor, cancel } = task;
  const why = waitsFor ?? (error && failureText(error));
  const done = task.stopping ? STOPPING : progress && `${Math.floor(progress.percent)}%`;
  switch (state) {
    case "running":
    case "succeeded":
      return done ?? "";
    case "scheduled": {
      const when = [done, dueAt && fromNow(dueAt, now)].filter((text) => text !== undefined);
      return [when.join(", "), why].filter((text) => text).join(": ");
    }
    case "cancelled":
      return cancel?.reason ?? "";
    default:
      return why ?? "";
  }
}

/** The note for an empty list, with the store and the filters. */
export function noneText(
  what: string,
  store: string,
  { cursor, ...filters }: Readonly<Record<string, unknown>>,
): string {
  if (cursor !== undefined) return `No more ${what}.`;
  const given = Object.entries(filters).flatMap(([name, value]) =>
    value === undefined ? [] : [`--${name}`, ...wordsOf(value)],
  );
  const where = `No ${what} in ${redactStoreUrl(store)}`;
  return given.length === 0 ? `${where}.` : `${where} match ${given.join(" ")}.`;
}

function wordsOf(value: unknown): string[] {
  return value === true ? [] : [value].flat().map((each) => shellWord(String(each)));
}

/** Prints all details of a task: its state and times, reasons, each attempt, then its options. */
export function printTask(output: Output, task: TaskView, now: number): void {
  const { id, name, state } = task;
  output.facts({ id, name, label: labelOf(task), state, ...timesOf(task, now) }, LABEL_WIDTH);
  output.facts(outcomeOf(task), LABEL_WIDTH);
  for (const attempt of task.attempts) output.line(attemptText(attempt));
  output.facts(optionsOf(task), LABEL_WIDTH);
}

function timesOf(task: TaskView, now: number): Facts {
  const text = (time: Date | undefined) => time && `${time.toISOString()}  ${fromNow(time, now)}`;
  return {
    created: text(task.createdAt),
    due: text(task.dueAt),
    started: text(task.firstStartedAt ?? task.startedAt),
    finished: text(task.finishedAt),
    expires: text(task.expiresAt),
    deadline: text(task.deadlineAt),
  };
}

function outcomeOf({ progress, error, cancel, ...task }: TaskView): Facts {
  return {
    reason: task.reason,
    error: error && failureLines(error),
    exit: error && exitText(error),
    cancel: cancel && cancelText(cancel),
    "waits for": task.waitsFor,
    progress: task.stopping ? STOPPING : progress && `${progress.percent}%`,
    detail: jsonText(progress?.detail),
    result: jsonText(task.result),
    resolved: task.resolved && `at ${task.resolved.at.toISOString()}${byWhom(task.resolved)}`,
    late:
      task.lateResult &&
      `the ${task.lateResult.agent ? "agent's method" : "handler"} returned ` +
        `${jsonText(task.lateResult.result) ?? "nothing"}`,
    worker: task.worker,
    node: task.node === task.agent ? undefined : task.node,
    agent: task.agent,
    generation: task.generation === 1 ? undefined : String(task.generation),
    round: task.round?.toString(),
    snoozed: task.snoozed === 0 ? undefined : `${task.snoozed} times`,
    attempt: String(task.attempt),
  };
}

function optionsOf(task: TaskView): Facts {
  const { headers, schedule, throttle, debounce } = task;
  return {
    input: jsonText(task.input),
    tags: tagWords(task.tags),
    headers: Object.keys(headers).length === 0 ? undefined : jsonText(headers),
    queue: task.queue,
    priority: String(task.priority),
    when: hostText(task),
    runs: task.atMostOnce && "at most once",
    drain: task.whileDrained && "runs even if its node is drained",
    unique: task.unique,
    replaces: task.replaces,
    throttle: throttle && `${throttle.key}, until ${throttle.until.toISOString()}`,
    debounce: debounce && `${debounce.key}, until ${debounce.latestAt.toISOString()} at most`,
    "items of": task.collected?.key,
    schedule: schedule && `${schedule.name}, for ${schedule.tick.toISOString()}`,
    hook: task.hook,
    "hook of": task.hookOf,
    revision: String(task.revision),
  };
}

/** For an idle task: that it needs an idle host, and whether it can be preempted. */
export function hostText({
  when,
  preempt,
}: Pick<TaskView, "when" | "preempt">): string | undefined {
  return when === "idle" ? `idle${preempt ? ", preemptible" : ""}` : undefined;
}

/** How a task's program ended. The error's message says so too, but may be encrypted. */
function exitText({ exitCode, signal }: TaskFailure): string | undefined {
  if (signal !== undefined) return `killed by ${signal}`;
  return exitCode === undefined ? undefined : `code ${exitCode}`;
}

/** The lines of an error: its message, its indented stack, then its inner errors and its cause. */
function failureLines(failure: TaskFailure): string[] {
  const { message, stack = "", cause, errors = [] } = failure;
  const within = (why: string, inner: TaskFailure) =>
    failureLines(inner).map((line, index) => (index ? line : `${why} ${line}`));
  // A stack starts with the name and the message, which may have several lines.
  const messageAt = stack.indexOf(message);
  const frames = messageAt < 0 ? stack : stack.slice(messageAt + message.length);
  return [
    ...failureText(failure).split("\n"),
    ...frames
      .split("\n")
      .slice(1)
      .map((frame) => `  ${frame.trim()}`),
    ...errors.flatMap((each) => within("inner error:", each)),
    ...(cause ? within("caused by", cause) : []),
  ];
}

function attemptText({ attempt, outcome, worker, agent, error, ...times }: AttemptView): string {
  const { startedAt, endedAt, release } = times;
  const code = release === undefined ? "" : `, release ${release}`;
  const when = endedAt
    ? `${endedAt.toISOString()} after ${durationText(endedAt.getTime() - startedAt.getTime())}`
    : `since ${startedAt.toISOString()}`;
  const why = error ? `: ${failureText(error)}` : "";
  const where = agent === undefined ? worker : `${worker}, at agent ${agent}`;
  return `${`#${attempt}`.padEnd(LABEL_WIDTH)}${outcome} ${when} on ${where}${code}${why}`;
}

function cancelText({ at, forced, ...author }: NonNullable<TaskView["cancel"]>): string {
  const end = forced ? " (forced: the handler did not stop in time)" : "";
  return `requested at ${at.toISOString()}${byWhom(author)}${end}`;
}

function fromNow(time: Date, now: number): string {
  const ms = now - time.getTime();
  return ms < 0 ? `in ${ageText(-ms)}` : `${ageText(ms)} ago`;
}

/** A value as JSON, if there is one. */
export function jsonText(value: unknown): string | undefined {
  return value === undefined ? undefined : JSON.stringify(value);
}

/** Prints who has done what, one line each. */
export function printActions(output: Output, { actions, dropped }: ActionLog): void {
  if (dropped > 0) output.line(`earlier actions that are no longer kept: ${dropped}`);
  for (const { action, at, detail, ...author } of actions) {
    const what = detail ? `${action} (${detail})` : action;
    output.line(printable(`${at.toISOString()}  ${what}${byWhom(author)}`));
  }
}
