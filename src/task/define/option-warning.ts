/**
 * Publishes a warning when an option of a task's definition has no effect. For example, the key of
 * `unique` is not recomputed when an edit or a manual retry changes the input.
 */
import { publish } from "../../base/events/events.ts";
import { isFirstWarning } from "../../base/first-warning.ts";
import { OPTION_TABLE, optionEffectIn, type TaskOptions } from "./enqueue-options.ts";
import { EFFECT_REASONS } from "./option-table.ts";

type Option = keyof TaskOptions;

/** Warns if `OPTION_TABLE` says so, once per process for each task name, option and reason. */
export function warnOfOption(name: string, option: Option, call: "edit" | "retry"): void {
  const cell = optionEffectIn(OPTION_TABLE[option], call);
  if (!cell?.startsWith("warns") || !isFirstWarning(`option ${name} ${option} ${cell}`)) return;
  const reason = EFFECT_REASONS[cell as keyof typeof EFFECT_REASONS];
  const warning =
    `${option} of ${name} does not apply to a new input: ${reason}; ` +
    "if the key must change, enqueue a new task";
  publish("etask:task:option-ignored", { name, option, warning });
}
