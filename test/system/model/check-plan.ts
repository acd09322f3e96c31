/** Holds the plan of a retry against what the engine did before and after it, without the model. */

import { shown } from "../../../src/base/values/options.ts";
import type { RetryPlan } from "../../../src/index.ts";
import type { Line } from "./interpret.ts";
import { type Leaf, type Program, plainId, type Work } from "./program.ts";

/** A piece of work, with its step and the child workflows above that, as a plan names them. */
interface Effect {
  readonly work: Work;
  readonly step: string;
  readonly above: readonly string[];
  readonly undo: Work | undefined;
}

function effectsIn(node: unknown, above: readonly string[] = []): Effect[] {
  if (typeof node !== "object" || node === null) return [];
  if (!("name" in node)) return Object.values(node).flatMap((each) => effectsIn(each, above));
  const leaf = node as Leaf;
  const name = [...above.slice(-1), leaf.name].join("/");
  if (leaf.kind === "child") return effectsIn(leaf.body, [...above, name]);
  const works = "work" in leaf ? [leaf.work] : "works" in leaf ? leaf.works : [];
  return works.map((work, index) => {
    if (leaf.kind !== "chained") return { work, above, step: name, undo: leaf.undo?.work };
    const undo = index === 1 ? leaf.undo?.work : undefined;
    return { work, above, step: `${name}-${work.id}`, undo };
  });
}

const warnsOfChild = ({ warnings }: RetryPlan, child: string) =>
  warnings.some((warning) => warning.startsWith(`The child workflow ${shown(child)}`));

/** Whether the plan lists the step, or says that a child workflow above it may start over. */
function isListed({ step, above }: Effect, plan: RetryPlan): boolean {
  const { reruns, keeps } = plan;
  const startsOver = (child: string) =>
    ![...reruns, ...keeps].some((name) => name.startsWith(`${child}/`)) ||
    warnsOfChild(plan, child);
  return reruns.includes(step) || above.some((name) => reruns.includes(name) && startsOver(name));
}

/**
 * No effect with a recorded result happens twice unless the plan lists it, and nothing succeeds on
 * top of an undone step without a warning. Returns the violations.
 */
export function checkPlan(program: Program, lines: readonly Line[], plan: RetryPlan): string[] {
  const effects = new Map(effectsIn(program.body).map((effect) => [effect.work.id, effect]));
  const idsOf = (what: Line["what"], round: number) =>
    lines.filter((line) => line.what === what && line.round === round).map(({ id }) => id);
  const [aborted, restarted] = [idsOf("abort", 0), idsOf("start", 1)];
  const ended = [...new Set(idsOf("end", 0))].filter((id) => !aborted.includes(id));
  const recorded = ended.flatMap((id) => {
    const effect = effects.get(plainId(id));
    return effect ? [{ ...effect, id }] : [];
  });
  const repeated = recorded.filter(({ id }) => restarted.includes(id));
  const undone = repeated.filter(({ undo }) => ended.some((id) => plainId(id) === undo?.id));
  // The input of a work has the ids of the works whose results it uses.
  const uses = (id: string, other: string) =>
    lines.some((line) => line.id === id && line.detail.split(/[ ,[\]]/).includes(other));
  const hasSucceeded = lines.some(
    ({ what, round, detail }) => what === "outcome" && round === 1 && detail.startsWith("succ"),
  );
  const onTop = recorded
    .filter(({ work, step }) => !work.fails && plan.keeps.includes(step))
    .filter(({ above }) => !above.some((child) => warnsOfChild(plan, child)))
    .filter(({ id }) => undone.some((other) => !other.work.fails && uses(id, other.id)));
  const isWarned = plan.warnings.some((warning) => warning.includes("ran after the undone"));
  const unwarned = hasSucceeded && !isWarned ? onTop : [];
  const unlisted = repeated.filter((effect) => !isListed(effect, plan));
  return [
    ...unlisted.map(({ id }) => `${id} ran twice, against the plan ${JSON.stringify(plan)}`),
    ...unwarned.map(({ id }) => `${id} stayed on top of an undone step without a warning`),
  ];
}
