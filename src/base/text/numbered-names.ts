/**
 * Shortens the steps of a loop for people. A workflow numbers the *uses* of a name that it repeats:
 * `send`, `send#2`, `send#3` (`nameOfUse`). These functions see only names, so they also take a
 * step that a handler itself has named `send#2` for a use. The dashboard's page imports this file.
 */

const NUMBER = /(?<=.)#([1-9]\d*)$/s;
/** The fewest uses that are written as a range, and the fewest steps that are folded. */
const RANGE_MIN = 4;
const FOLD_MIN = 6;

/** A name without the number of its use: `send` for `send#2`. */
export function withoutNumber(name: string): string {
  return name.replace(NUMBER, "");
}

/** Whether a name ends with the number of a use. */
export function isNumbered(name: string): boolean {
  return NUMBER.test(name);
}

/** The name of the use that is `offset` uses after this one. */
function neighbourOf(name: string, offset: number): string {
  const number = Number(NUMBER.exec(name)?.[1] ?? 1) + offset;
  return number === 1 ? withoutNumber(name) : `${withoutNumber(name)}#${number}`;
}

/** The names, each formatted by `show`, with consecutive uses as one item: `send to send#900`. */
export function nameRanges(
  names: readonly string[],
  show = (name: string): string => name,
): string[] {
  const all = new Set(names);
  const inRanges = new Set<string>();
  return names.flatMap((name) => {
    if (inRanges.has(name)) return [];
    const usesTowards = (offset: number) => {
      const uses = [];
      for (let use = neighbourOf(name, offset); all.has(use); use = neighbourOf(use, offset)) {
        if (use.endsWith("#0")) break;
        uses.push(use);
      }
      return uses;
    };
    const range = [...usesTowards(-1).reverse(), name, ...usesTowards(1)];
    if (range.length < RANGE_MIN) return [show(name)];
    for (const use of range) inRanges.add(use);
    return [`${show(range[0] ?? name)} to ${show(range.at(-1) ?? name)}`];
  });
}

/** Successive steps that are shown as one. */
export interface Fold<Step> {
  readonly folded: readonly [Step, ...Step[]];
}

/**
 * Folds each long run of later uses, of one name or of several. The first use of a name stays in
 * view, and so does each step that is not `isRoutine`.
 */
export function foldLoops<Step extends { readonly name: string }>(
  steps: readonly Step[],
  isRoutine: (step: Step) => boolean,
): (Step | Fold<Step>)[] {
  const names = new Set(steps.map(({ name }) => name));
  const items: (Step | Fold<Step>)[] = [];
  let run: Step[] = [];
  const endRun = () => {
    const [first, ...others] = run;
    if (first && run.length >= FOLD_MIN) items.push({ folded: [first, ...others] });
    else items.push(...run);
    run = [];
  };
  for (const step of steps) {
    const isLaterUse = isNumbered(step.name) && names.has(withoutNumber(step.name));
    if (isLaterUse && isRoutine(step)) {
      run.push(step);
    } else {
      endRun();
      items.push(step);
    }
  }
  endRun();
  return items;
}

/** The name of one of a map's tasks. The id of a numbered map has a hash in place of its name. */
export function mapTaskName(step: string, id: string): string {
  const own = id.slice(id.lastIndexOf("/") + 1);
  return isNumbered(step) ? step + own.slice(own.lastIndexOf(".")) : own;
}
