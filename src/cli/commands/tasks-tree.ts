/**
 * Draws the result of `etask tasks tree ID`: a workflow with its steps, their child tasks, and
 * their tries. Each line has a name, a coloured state and details, as in `├─ charge  succeeded
 * after 2s`.
 *
 * The functions build *blocks*: a block is the line of one item followed by the lines below it.
 * `branches` joins sibling blocks and adds the tree's connecting lines.
 */
import { byWhom } from "../../base/text/by-whom.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { printable } from "../../base/text/printable.ts";
import { ageText } from "../../base/time/duration.ts";
import type { StepView, TaskTree, TryView, WholeTree } from "../../index.ts";
import { failureText } from "../../task/failure.ts";
import { nodesText } from "../../task/nodes/node-names.ts";
import { isFinal, TASK_STATES } from "../../task/records/state.ts";
import type { Cli } from "../cli.ts";
import type { Presentation } from "../operation-commands.ts";
import type { Colour, Output } from "../output.ts";
import { STOPPING } from "../task-text.ts";

const NOTES = `
Steps are listed in the order they started. For a step with many tasks, failed tasks come first,
then unfinished ones. Brackets name the nodes of a task and of its steps.
`;

const LOSER_CONTINUES =
  "a losing branch of ctx.race([…]) was not stopped; use named branches: ctx.race({ one: () => … })";

/** `etask tasks tree` */
export const SHOW_TREE: Presentation = { notes: NOTES, examples: ["order-7"], render: printTree };

function printTree({ output, clock }: Cli, tree: WholeTree): void {
  output.paintedLine(`${titleOf(tree.task.id, tree)}  ${taskText(output, tree, clock.now())}`);
  for (const line of stepLines(output, tree, clock.now())) output.paintedLine(line);
  if (tree.partial) output.note("The tree is too large: some tasks are not shown.");
}

/** One line per step and task, drawn as a tree. */
function stepLines(output: Output, tree: TaskTree, now: number): string[] {
  const { steps, unread, loserContinues } = tree;
  const left = unread.length === 0 ? [] : [[`unread signals: ${printable(firstFew(unread, 5))}`]];
  return branches([
    ...tryLines(output, tree.task.attempts, now),
    ...steps.map((step) => {
      const passed = step.instead === undefined ? "" : `; replaced by ${step.instead}`;
      const only = step.kind === "task" ? step.tasks[0] : undefined;
      const own = `${titleOf(step.name, only)}  ${stepText(output, step, now)}${printable(passed)}`;
      // A single task shares the line of its step.
      if (only) return [own, ...stepLines(output, only, now)];
      const some = step.tasks.map((task) => {
        const name = task.task.id.slice(task.task.id.lastIndexOf("/") + 1);
        const head = `${titleOf(name, task)}  ${taskText(output, task, now)}`;
        return [head, ...stepLines(output, task, now)];
      });
      return [own, ...branches([...tryLines(output, step.tries ?? [], now), ...some])];
    }),
    ...left,
    ...(loserContinues ? [[LOSER_CONTINUES]] : []),
  ]);
}

/** A name, followed in brackets by the nodes (hosts of agents) of the task and its steps. */
function titleOf(name: string, tree: TaskTree | undefined): string {
  const nodes = tree && nodesText(tree);
  return printable(nodes ? `${name} [${nodes}]` : name);
}

/** One line for each try, if there was more than one or another is due. */
function tryLines(output: Output, tries: readonly TryView[], now: number): string[][] {
  if (!tries.some(({ attempt, retryAt }) => attempt > 1 || retryAt)) return [];
  return tries.flatMap(({ attempt, startedAt, endedAt, retryAt, outcome, error }, index) => {
    // `missing` counts the tries before this one that are no longer stored. A try ends at `end`,
    // its backoff lasts until `ready`, and the task is then queued until the `next` try starts.
    const missing = attempt - (tries[index - 1]?.attempt ?? 0) - 1;
    const next = tries.find((each) => each.attempt === attempt + 1)?.startedAt.getTime();
    const end = endedAt?.getTime() ?? now;
    const ready = Math.min(retryAt?.getTime() ?? next ?? end, next ?? Infinity);
    const text = [
      `${endedAt ? "after" : "for"} ${tookText(end - startedAt.getTime())}`,
      error ? `: ${failureText(error)}` : "",
      ready > end ? `; pause of ${tookText(ready - end)}` : "",
      queuedText((next ?? ready) - ready),
    ];
    const line = [`try ${attempt}  ${coloured(output, outcome)} ${printable(text.join(""))}`];
    return missing > 0 ? [[`… ${missing} more, no longer kept`], line] : [line];
  });
}

function triesText(count = 0): string {
  return count > 1 ? `, ${count} tries` : "";
}

/** The time spent in the queue. Less than a second is normal, and is not shown. */
function queuedText(ms: number): string {
  return ms >= 1_000 ? `, ${tookText(ms)} in the queue` : "";
}

/**
 * Joins blocks as siblings: `├─` or `└─` before each first line, and indentation before the rest.
 */
function branches(blocks: readonly (readonly string[])[]): string[] {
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
  const more = triesText(attempt) + queued;
  const about = [
    isFinal(state)
      ? `after ${took}${more}`
      : state === "running"
        ? `for ${took} on ${worker}${more}`
        : "",
    task.stopping ? STOPPING : "",
    state === "scheduled" && waitsFor ? `waits for ${waitsFor}` : "",
    state !== "succeeded" && error ? failureText(error) : "",
    resolvedText(task),
    task.lateResult ? "has a late result" : "",
  ];
  const text = about.filter((each) => each !== "").join(": ");
  return `${coloured(output, state)}${text && ` ${printable(text)}`}`;
}

/** The state of a step with its details. A step that is a single task shows that task's state. */
function stepText(output: Output, step: StepView, now: number): string {
  const { kind, state, counts, tasks, error, until, at, endedAt } = step;
  const [only] = tasks;
  if (kind === "task" && only) return taskText(output, only, now);
  const tries = triesText(step.tries?.at(-1)?.attempt);
  const took = endedAt ? `after ${tookText(endedAt.getTime() - at.getTime())}${tries}` : "";
  const isLost = step.lost && state === "open";
  const left = until && state === "open" && !isLost ? `until ${until.toISOString()}` : "";
  const some = TASK_STATES.flatMap((each) => (counts?.[each] ? [`${counts[each]} ${each}`] : []));
  const why = error ? failureText(error) : resolvedText(step);
  const text = [took, some.join(", "), left, why].filter((each) => each !== "").join(": ");
  const open = kind === "tasks" ? state : "waiting";
  const word = isLost ? "lost its race" : state === "open" ? open : state;
  return `${coloured(output, word)}${text && ` ${printable(text)}`}`;
}
