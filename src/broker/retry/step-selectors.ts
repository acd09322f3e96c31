/**
 * How an operator names the uses of a repeated step name. In `rerun`, `send` selects every use that
 * can run again, `send#3` the third, and `send#1` the first. `resolve` takes exactly one use.
 */
import { firstFew } from "../../base/text/first-few.ts";
import { isNumbered, nameRanges, withoutNumber } from "../../base/text/numbered-names.ts";
import { shellOption } from "../../base/text/shell-word.ts";
import { shown } from "../../base/values/options.ts";
import { isStepName, keyOfStep } from "../../task/steps/step-names.ts";

/** The values of `rerun` that select the step with this name and key. */
export function selectorsOf(name: string, key: string): string[] {
  if (!isNumbered(name)) return [name, `${name}#1`];
  // A step that the handler itself has named `send#2` is no use of `send`.
  const isGiven = isStepName(name) && key.endsWith(keyOfStep(name, "function"));
  return isGiven ? [name] : [name, withoutNumber(name)];
}

/** Those of a plan's names, such as `order#2/send#3`, that one value of `rerun` stands for. */
export function selectedAmong(names: readonly string[], selector: string): string[] {
  const wanted = selector.split("/");
  const matches = (part: string, at: number) =>
    [part, `${part}#1`, withoutNumber(part)].includes(wanted[at] ?? "");
  return names.filter((name) => {
    const parts = name.split("/");
    return parts.length === wanted.length && parts.every(matches);
  });
}

/** Warns of each value of `rerun` that stands for several of the steps that run again. */
export function aboutSeveralUses(rerun: readonly string[], reruns: readonly string[]): string[] {
  return rerun.flatMap((selector) => {
    const uses = selectedAmong(reruns, selector);
    const [first = ""] = uses;
    if (uses.length < 2) return [];
    const one = first.replace(/[^/]+/g, (part) => (isNumbered(part) ? part : `${part}#1`));
    return [
      `${shown(selector)} stands for ${uses.length} steps that run again: ${choiceText(uses, 5)}. ` +
        `To name only one, add its number, as in ${shellOption("--rerun", one)}.`,
    ];
  });
}

/** The first few names in quotes, with ranges for the uses of a loop. */
export function choiceText(names: readonly string[], shownMax: number): string {
  return firstFew(nameRanges(names, shown), shownMax);
}

/** The advice if `name` lacks the number of a step that can be resolved; otherwise `undefined`. */
export function missingNumberAdvice(
  id: string,
  name: string,
  resolvable: readonly { readonly name: string }[],
): string | undefined {
  const uses = resolvable.map((step) => step.name).filter((use) => withoutNumber(use) === name);
  const [first] = uses;
  if (first === undefined || uses.includes(name)) return undefined;
  return (
    `step: Task ${id} repeats the step ${shown(name)}, and only ${choiceText(uses, 5)} can be ` +
    "resolved, so nothing was changed. Run: " +
    `etask tasks resolve ${id} ${shellOption("--step", first)} --result JSON`
  );
}
