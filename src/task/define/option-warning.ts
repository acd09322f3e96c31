/** Warns of a definition's options that a step, an edit or a retry ignores; see `OPTION_TABLE`. */
import { publish } from "../../base/events/events.ts";
import { cellOf, OPTION_TABLE, optionsWhere, type TaskOptions } from "./enqueue-options.ts";
import { CELL_REASONS, type StepWay } from "./option-cells.ts";

type Option = keyof TaskOptions;

const OF_STEPS = optionsWhere(({ steps }) => steps?.run.startsWith("warns")) as readonly Option[];
const WARNED = new Set<string>();

/** Warns of the options of a definition that do not apply to a step. */
export function warnOfStep(task: TaskOptions & { readonly name: string }, way: StepWay): void {
  for (const option of OF_STEPS) {
    if (task[option]) warnOfOption(task.name, option, way);
  }
}

/** Warns if the option's cell says so; once in a process for each type, option and reason. */
export function warnOfOption(name: string, option: Option, way: StepWay | "edit" | "retry"): void {
  const cell = cellOf(OPTION_TABLE[option], way);
  const key = `${name} ${option} ${cell}`;
  if (!cell?.startsWith("warns") || WARNED.has(key)) return;
  WARNED.add(key);
  const [what, advice] =
    way === "edit" || way === "retry"
      ? ["a new input", "if the key must change, enqueue a new task"]
      : [
          "a step",
          "pass task.derive({ unique: false }) to accept that, or call delay() in ctx.step",
        ];
  const reason = CELL_REASONS[cell as keyof typeof CELL_REASONS];
  const warning = `${option} of ${name} does not apply to ${what}: ${reason}; ${advice}`;
  publish("etask:task:option-ignored", { name, option, warning });
}
