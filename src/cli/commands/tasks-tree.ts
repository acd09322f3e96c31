import { byWhom } from "../../base/text/by-whom.ts";
import { firstFew } from "../../base/text/first-few.ts";
import { printable } from "../../base/text/printable.ts";
import { ageText } from "../../base/time/duration.ts";
import type { StepView, TaskTree, WholeTree } from "../../index.ts";
import { failureText } from "../../task/failure.ts";
import { isFinal, TASK_STATES } from "../../task/records/state.ts";
import type { Cli } from "../cli.ts";
import type { Presentation } from "../operation-commands.ts";
import type { Colour, Output } from "../output.ts";

const NOTES = `
Steps are listed in the order they started. For a step with many tasks, failed tasks come first,
then unfinished ones.
`;

const LOSER_CONTINUES =
  "a losing branch of ctx.race([…]) was not stopped; use named branches: ctx.race({ one: () => … })";

/** `etask tasks tree` */
export const SHOW_TREE: Presentation = { notes: NOTES, examples: ["order-7"], render: printTree };

function printTree({ output, clock }: Cli, tree: WholeTree): void {
  output.paintedLine(`${printable(tree.task.id)}  ${taskText(output, tree, clock.now())}`);
  for (const line of stepLines(output, tree, clock.now())) output.paintedLine(line);
  if (tree.partial) output.note("The tree is too large: some tasks are not shown.");
}

/** One line per step and task, drawn as a tree. */
function stepLines(output: Output, tree: TaskTree, now: number): string[] {
  const { steps, unread, loserContinues } = tree;
  const left = unread.length === 0 ? [] : [[`unread signals: ${printable(firstFew(unread, 5))}`]];
  return branches([
    ...steps.map((step) => {
      const passed = step.instead === undefined ? "" : `; replaced by ${step.instead}`;
      const own = `${printable(step.name)}  ${stepText(output, step, now)}${printable(passed)}`;
      const [only] = step.tasks;
      // A single task shares the line of its step.
      if (step.kind === "task" && only) return [own, ...stepLines(output, only, now)];
      const some = step.tasks.map((task) => {
        const name = task.task.id.slice(task.task.id.lastIndexOf("/") + 1);
        return [
          `${printable(name)}  ${taskText(output, task, now)}`,
          ...stepLines(output, task, now),
        ];
      });
      return [own, ...branches(some)];
    }),
    ...left,
    ...(loserContinues ? [[LOSER_CONTINUES]] : []),
  ]);
}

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

function taskText(output: Output, { task, steps }: TaskTree, now: number): string {
  const { state, startedAt, finishedAt, createdAt, waitsFor, error, worker } = task;
  const end = finishedAt?.getTime() ?? now;
  // A workflow gets a new `startedAt` each time it resumes.
  const began = steps.length > 0 ? createdAt : (startedAt ?? createdAt);
  const took = tookText(end - began.getTime());
  const about = [
    isFinal(state) ? `after ${took}` : state === "running" ? `for ${took} on ${worker}` : "",
    state === "scheduled" && waitsFor ? `waits for ${waitsFor}` : "",
    state !== "succeeded" && error ? failureText(error) : "",
    resolvedText(task),
    task.lateResult ? "has a late result" : "",
  ];
  const text = about.filter((each) => each !== "").join(": ");
  return `${coloured(output, state)}${text && ` ${printable(text)}`}`;
}

function stepText(output: Output, step: StepView, now: number): string {
  const { kind, state, counts, tasks, error, until, at, endedAt } = step;
  const [only] = tasks;
  if (kind === "task" && only) return taskText(output, only, now);
  const took = endedAt ? `after ${tookText(endedAt.getTime() - at.getTime())}` : "";
  const isLost = step.lost && state === "open";
  const left = until && state === "open" && !isLost ? `until ${until.toISOString()}` : "";
  const some = TASK_STATES.flatMap((each) => (counts?.[each] ? [`${counts[each]} ${each}`] : []));
  const why = error ? failureText(error) : resolvedText(step);
  const text = [took, some.join(", "), left, why].filter((each) => each !== "").join(": ");
  const open = kind === "tasks" ? state : "waiting";
  const word = isLost ? "lost its race" : state === "open" ? open : state;
  return `${coloured(output, word)}${text && ` ${printable(text)}`}`;
}
