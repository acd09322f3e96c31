/**
 * Publishes a warning when an option of a task's definition has no effect. For example, `unique` is
 * ignored when the task runs as a step of a workflow, and its key is not recomputed when an edit or
 * a manual retry changes the input.
 */
import { publish } from "../../base/events/events.ts";
import { OPTION_TABLE, optionEffectIn, optionsWhere, type TaskOptions } from "./enqueue-options.ts";
import { EFFECT_REASONS, type StepUse } from "./option-table.ts";

type Option = keyof TaskOptions;

/** The options that cause a warning when their task runs as a step. */
const IGNORED_IN_STEPS = optionsWhere(({ steps }) =>
  steps?.run.startsWith("warns"),
) as readonly Option[];
const WARNED = new Set<string>();

/** Warns of the options of a definition that do not apply to a step. */
export function warnOfStep(task: TaskOptions & { readonly name: string }, call: StepUse): void {
  for (const option of IGNORED_IN_STEPS) {
    if (task[option]) warnOfOption(task.name, option, call);
  }
}

/** Warns if `OPTION_TABLE` says so, once per process for each task name, option and reason. */
export function warnOfOption(name: string, option: Option, call: StepUse | "edit" | "retry"): void {
  const cell = optionEffectIn(OPTION_TABLE[option], call);
  const key = `${name} ${option} ${cell}`;
  if (!cell?.startsWith("warns") || WARNED.has(key)) return;
  WARNED.add(key);
  const [what, advice] =
    call === "edit" || call === "retry"
      ? ["a new input", "if the key must change, enqueue a new task"]
      : [
          "a step",
          "pass task.derive({ unique: false }) to accept that, or call delay() in ctx.step",
        ];
  const reason = EFFECT_REASONS[cell as keyof typeof EFFECT_REASONS];
  const warning = `${option} of ${name} does not apply to ${what}: ${reason}; ${advice}`;
  publish("etask:task:option-ignored", { name, option, warning });
}
