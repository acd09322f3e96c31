import type { Command } from "commander";
import { ageText } from "../../base/duration.ts";
import { firstFew } from "../../base/first-few.ts";
import { printable } from "../../base/printable.ts";
import type { StepView, TaskTree } from "../../index.ts";
import { failureText, TaskNotFoundError } from "../../task/failure.ts";
import { requireId } from "../../task/keys/names.ts";
import { isFinal, TASK_STATES } from "../../task/records/state.ts";
import { atOf, pastOption, readInput } from "../arguments.ts";
import { type Cli, type GlobalOptions, withApp } from "../cli.ts";
import type { Colour, Output } from "../output.ts";

interface TreeArguments extends GlobalOptions {
  readonly at?: string;
}

interface SignalArguments extends GlobalOptions {
  readonly value?: string;
  readonly id?: string;
}

const TREE_EXAMPLES = `
Steps are listed in the order they started. For a step with many tasks, failed tasks come first,
then unfinished ones.

Example:
  $ etask tasks tree order-7
`;

const SIGNAL_EXAMPLES = `
A signal that arrives early is kept until the task waits for it.

Example:
  $ etask tasks signal order-7 approved --value '{"by":"anna"}'
`;

const LOSER_CONTINUES =
  "a losing branch of ctx.race([…]) was not stopped; use named branches: ctx.race({ one: () => … })";

/** Adds `etask tasks tree` and `signal`. */
export function addTasksTree(tasks: Command, cli: Cli): void {
  tasks
    .command("tree")
    .description("Shows a workflow's steps and child tasks as a tree.")
    .argument("<id>", "task id")
    .addOption(pastOption())
    .addHelpText("after", TREE_EXAMPLES)
    .action((id: string, _options, command: Command) =>
      sayTree(cli, requireId(id), command.optsWithGlobals<TreeArguments>()),
    );
  tasks
    .command("signal")
    .description("Sends a signal to a workflow.")
    .argument("<id>", "task id")
    .argument("<signal>", "signal name")
    .option("--value <json>", "signal value: JSON, @FILE, or - for stdin")
    .option("--id <text>", "idempotency key: a signal with this id is accepted only once")
    .addHelpText("after", SIGNAL_EXAMPLES)
    .action((id: string, signal: string, _options, command: Command) =>
      sendSignal(cli, id, signal, command.optsWithGlobals<SignalArguments>()),
    );
}

async function sendSignal(
  cli: Cli,
  id: string,
  signal: string,
  given: SignalArguments,
): Promise<void> {
  const value = given.value === undefined ? undefined : await readInput(given.value, cli.stdin);
  const once = given.id === undefined ? {} : { id: given.id };
  const revision = await withApp(cli, given, ({ tasks }) => tasks.signal(id, signal, value, once));
  if (cli.output.json) cli.output.record({ id, signal, revision });
  else cli.output.line(`Sent signal ${signal} to ${id}`);
}

async function sayTree(cli: Cli, id: string, given: TreeArguments): Promise<void> {
  const { output, clock } = cli;
  const tree = await withApp(cli, { ...given, reads: true }, ({ tasks }) =>
    tasks.tree(id, atOf(given)),
  );
  if (!tree) throw new TaskNotFoundError(id);
  if (output.json) return output.record(tree);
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
  const why = error ? failureText(error) : "";
  const text = [took, some.join(", "), left, why].filter((each) => each !== "").join(": ");
  const open = kind === "tasks" ? state : "waiting";
  const word = isLost ? "lost its race" : state === "open" ? open : state;
  return `${coloured(output, word)}${text && ` ${printable(text)}`}`;
}
