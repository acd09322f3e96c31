/**
 * Draws the result of `etask tasks tree ID`: a workflow with its steps, their child tasks, and
 * their tries. Each line has a name, a coloured state and details:
 *
 *     order-7  scheduled
 *     ├─ charge  succeeded after 2s, 2 tries
 *     │  ├─ try 1  failed after 40ms: Error: declined; pause of 1s
 *     │  └─ try 2  succeeded after 35ms
 *     └─ approval  waiting
 */
import { byWhom } from "../../base/text/by-whom.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { foldLoops, mapTaskName, nameRanges } from "../../base/text/numbered-names.ts";
import { printable } from "../../base/text/printable.ts";
import { ageText } from "../../base/time/duration.ts";
import type { StepView, TaskTree, TryView, WholeTree } from "../../index.ts";
import { failureText } from "../../task/failure.ts";
import { nodesText } from "../../task/nodes/node-names.ts";
import { isFinal, TASK_STATES } from "../../task/records/state.ts";
import type { Cli } from "../cli.ts";
import type { CommandRun, Presentation } from "../operation-commands.ts";
import type { Colour, Output } from "../output.ts";
import { STOPPING } from "../task-text.ts";

const NOTES = `
Steps are listed in the order they started. For a step with many tasks, failed tasks come first,
then unfinished ones. Brackets name the nodes of a task and of its steps. A loop numbers its
steps (send, send#2), and a long run of them that went well takes one line, unless you pass --all.
`;

const LOSER_CONTINUES =
  "a losing branch of ctx.race([…]) was not stopped; use named branches: ctx.race({ one: () => … })";

/** The line of one item, followed by the lines below it. */
type Block = string[];

/** `etask tasks tree` */
export const SHOW_TREE: Presentation = {
  notes: NOTES,
  examples: ["order-7"],
  moreFlags: (command) => void command.option("--all", "list every step of a loop"),
  render: printTree,
};

/** How a tree is drawn. */
interface Drawing {
  readonly output: Output;
  readonly now: number;
  readonly foldsLoops: boolean;
}

function printTree({ output, clock }: Cli, tree: WholeTree, _: unknown, run: CommandRun): void {
  const drawing = { output, now: clock.now(), foldsLoops: !run.given.all };
  output.paintedLine(`${titleOf(tree.task.id, tree)}  ${taskText(output, tree, clock.now())}`);
  for (const line of stepLines(drawing, tree)) output.paintedLine(line);
  if (tree.partial) output.note("The tree is too large: some tasks are not shown.");
}

/** One line per step and task, drawn as a tree. */
function stepLines(drawing: Drawing, tree: TaskTree): string[] {
  const { output, now, foldsLoops } = drawing;
  const { task, steps, unread, loserContinues } = tree;
  const blocks = tryBlocks(output, task.attempts, now);
  for (const item of foldsLoops ? foldLoops(steps, isRoutine) : steps) {
    blocks.push("folded" in item ? foldBlock(item.folded) : stepBlock(drawing, item));
  }
  if (unread.length > 0) blocks.push([`unread signals: ${printable(firstFew(unread, 5))}`]);
  if (loserContinues) blocks.push([LOSER_CONTINUES]);
  return branches(blocks);
}

/** Whether a step has succeeded with nothing to remark, or is a wait that has lost its race. */
function isRoutine({ kind, state, lost, resolved, instead, counts, tries, tasks }: StepView) {
  if (resolved || instead !== undefined || tries || counts?.failed) return false;
  if (lost) return kind === "time" || kind === "signal";
  return state === "done" && tasks.every(({ task }) => task.attempt <= 1);
}

function foldBlock(steps: readonly StepView[]): Block {
  const names = firstFew(nameRanges(steps.map(({ name }) => name)), 5);
  return [`${printable(names)}  ${steps.length} steps ended; --all lists them`];
}

function stepBlock(drawing: Drawing, step: StepView): Block {
  const { output, now } = drawing;
  // A single task shares the line of its step.
  const single = step.kind === "task" ? step.tasks[0] : undefined;
  const text = single ? taskText(output, single, now) : stepText(output, step);
  const replacement = step.instead === undefined ? "" : `; replaced by ${step.instead}`;
  const line = `${titleOf(step.name, single)}  ${text}${printable(replacement)}`;
  if (single) return [line, ...stepLines(drawing, single)];
  const taskBlocks = step.tasks.map((child) => {
    const name = mapTaskName(step.name, child.task.id);
    const childLine = `${titleOf(name, child)}  ${taskText(output, child, now)}`;
    return [childLine, ...stepLines(drawing, child)];
  });
  return [line, ...branches([...tryBlocks(output, step.tries ?? [], now), ...taskBlocks])];
}

/** A name, followed in brackets by the nodes (hosts of agents) of the task and its steps. */
function titleOf(name: string, tree: TaskTree | undefined): string {
  const nodes = tree && nodesText(tree);
  return printable(nodes ? `${name} [${nodes}]` : name);
}

/** One line for each try, if there was more than one or another is due. */
function tryBlocks(output: Output, tries: readonly TryView[], now: number): Block[] {
  if (!tries.some(({ attempt, retryAt }) => attempt > 1 || retryAt)) return [];
  return tries.flatMap(({ attempt, startedAt, endedAt, retryAt, outcome, error }, index) => {
    const droppedBefore = attempt - (tries[index - 1]?.attempt ?? 0) - 1;
    const end = endedAt?.getTime() ?? now;
    const nextStart = tries.find((each) => each.attempt === attempt + 1)?.startedAt.getTime();
    // A pause follows the try, unless the next try cuts it short. Then the task is in the queue.
    const plannedPauseEnd = retryAt?.getTime() ?? nextStart ?? end;
    const pauseEnd = Math.min(plannedPauseEnd, nextStart ?? Infinity);
    const text = [
      `${endedAt ? "after" : "for"} ${tookText(end - startedAt.getTime())}`,
      error ? `: ${failureText(error)}` : "",
      pauseEnd > end ? `; pause of ${tookText(pauseEnd - end)}` : "",
      nextStart === undefined ? "" : queuedText(nextStart - pauseEnd),
    ];
    const line = [`try ${attempt}  ${coloured(output, outcome)} ${printable(text.join(""))}`];
    return droppedBefore > 0 ? [[`… ${droppedBefore} more, no longer kept`], line] : [line];
  });
}

function triesText(count = 0): string {
  return count > 1 ? `, ${count} tries` : "";
}

/** The time spent in the queue. Less than a second is normal, and is not shown. */
function queuedText(ms: number): string {
  return ms >= 1_000 ? `, ${tookText(ms)} in the queue` : "";
}

/** Joins blocks as siblings: `├─` or `└─` before each first line, an indent before the rest. */
function branches(blocks: readonly Block[]): string[] {
  return blocks.flatMap(([head = "", ...rest], index) => {
    const last = index === blocks.length - 1;
    return [`${last ? "└─ " : "├─ "}${head}`, ...rest.map((line) => (last ? "   " : "│  ") + line)];
  });
}

const COLOURS: Readonly<Record<string, Colour>> = {
  succeeded: "good",
  done: "good",
  failed: "bad",
  expired: "bad",
  cancelled: "warn",
};

function coloured(output: Output, state: string): string {
  const colour = COLOURS[state];
  return colour ? output.paint(colour, state) : state;
}

function resolvedText({ resolved }: Pick<StepView, "resolved">): string {
  return resolved ? `resolved${byWhom(resolved)}` : "";
}

function tookText(ms: number): string {
  return ms < 1_000 ? `${Math.max(0, ms)}ms` : ageText(ms);
}

/** The state of a task, followed by its duration, what it waits for, or its error. */
function taskText(output: Output, { task, queuedAt, startedAt }: TaskTree, now: number): string {
  const { state, attempt, finishedAt, createdAt, waitsFor, error, worker } = task;
  const end = finishedAt?.getTime() ?? now;
  const queued = queuedText((startedAt?.getTime() ?? end) - queuedAt.getTime());
  const took = tookText(end - createdAt.getTime());
  const triesAndQueue = triesText(attempt) + queued;
  return stateWithDetails(output, state, [
    isFinal(state) ? `after ${took}${triesAndQueue}` : "",
    state === "running" ? `for ${took} on ${worker}${triesAndQueue}` : "",
    task.stopping ? STOPPING : "",
    state === "scheduled" && waitsFor ? `waits for ${waitsFor}` : "",
    state !== "succeeded" && error ? failureText(error) : "",
    resolvedText(task),
    task.lateResult ? "has a late result" : "",
  ]);
}

/** The state of a step that is not a single task, with its details. */
function stepText(output: Output, step: StepView): string {
  const { counts, error, until, at, endedAt } = step;
  const tries = triesText(step.tries?.at(-1)?.attempt);
  const byState = TASK_STATES.flatMap((each) => (counts?.[each] ? `${counts[each]} ${each}` : []));
  return stateWithDetails(output, stepStateText(step), [
    endedAt ? `after ${tookText(endedAt.getTime() - at.getTime())}${tries}` : "",
    byState.join(", "),
    until && step.state === "open" && !step.lost && !step.droppedAt
      ? `until ${until.toISOString()}`
      : "",
    error ? failureText(error) : resolvedText(step),
  ]);
}

function stepStateText({ kind, state, lost, droppedAt }: StepView): string {
  if (state !== "open") return state;
  if (lost) return "lost its race";
  if (droppedAt) return "dropped";
  return kind === "tasks" ? "open" : "waiting";
}

function stateWithDetails(output: Output, state: string, details: readonly string[]): string {
  const text = details.filter((each) => each !== "").join(": ");
  return `${coloured(output, state)}${text && ` ${printable(text)}`}`;
}
