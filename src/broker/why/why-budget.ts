import { ageText, durationText } from "../../base/time/duration.ts";
import { COST_MAX, numberText } from "../../task/define/limit-options.ts";
import { keyText } from "../../task/keys/key-text.ts";
import type { Budget } from "../limits/budget.ts";
import type { BudgetLimit } from "../limits/budget-book.ts";
import { keyOption } from "../limits/budget-check.ts";
import { because, type WhyReason } from "./reason.ts";

/** Why a budget keeps a task from starting, with `before` tasks ahead of it in its line. */
export function whyBudget(
  budget: Budget,
  { name, key, cost }: BudgetLimit,
  { id, before }: { readonly id: string; readonly before: number },
): WhyReason | undefined {
  const { rate, now, used } = budget;
  const isOver = cost > rate.count;
  const count = isOver ? cost : Math.min(COST_MAX, 2 * rate.count);
  const starts = numberText({ perMs: rate.perMs, count });
  const remedy = `etask limits set ${name}${keyOption(key)} --starts ${starts}`;
  const about = { name, ...(key !== undefined && { key: keyText(key) }), more: { starts } };
  const whose = about.key === undefined ? "" : ` for ${about.key}`;
  const allows = `${name} allows ${rate.count} per ${durationText(rate.perMs)}${whose}`;
  if (isOver) {
    const text = `It costs ${cost}, but budget ${allows}. Raise the budget, or cancel the task`;
    return because("over-budget", text, remedy, about);
  }
  const ahead = budget.next?.id === id ? undefined : budget.next;
  const leftMs = budget.fitsAt(cost + (ahead?.cost ?? 0)) - now;
  if (leftMs <= 0) return undefined;
  const facts = [
    `Budget ${allows}, of which ${used} is used, and this task costs ${cost}`,
    ahead
      ? `task ${ahead.id} is next, and costs ${ahead.cost}`
      : `there is room in ${ageText(leftMs + 999)}`,
    ...(before === 0 ? [] : [`${before} ${before === 1 ? "is" : "are"} ahead of it in line`]),
  ];
  return because("limit", facts.join("; "), remedy, about);
}
