/** Folds the steps of a loop that went well into one line, which a button unfolds. */
import { signal } from "@preact/signals";
import { firstFew } from "../../src/base/text/first-few.ts";
import { foldLoops, nameRanges } from "../../src/base/text/numbered-names.ts";
import { isHere, type Part } from "../steps.ts";

/** The `ref`s of the folds that the user has opened. */
const unfolded = signal<ReadonlySet<string>>(new Set());

/** Sibling parts with a part for each fold. The steps of an open fold follow that part. */
export function withFolds(parts: readonly Part[]): readonly Part[] {
  return foldLoops(parts, isRoutine).flatMap((item) => {
    if (!("folded" in item)) return [item];
    const { folded } = item;
    const [first] = folded;
    const ref = `fold ${first.ref}`;
    const isOpen = unfolded.value.has(ref);
    const fold: Part = {
      name: firstFew(nameRanges(folded.map(({ name }) => name)), 3),
      kind: "function",
      id: undefined,
      state: "succeeded",
      word: "ended",
      ref,
      from: first.from,
      resumed: first.resumed,
      queued: undefined,
      started: first.from,
      // An open fold takes no time, so that the graph does not put it beside its steps.
      to: isOpen ? first.from : Math.max(...folded.map(({ from, to = from }) => to)),
      error: undefined,
      many: undefined,
      tries: [],
      parts: [],
      unread: [],
      fold: { count: folded.length, isOpen },
    };
    return isOpen ? [fold, ...folded] : [fold];
  });
}

/** Whether a step may be hidden: it went well or is a wait that lost, and is not being viewed. */
function isRoutine(part: Part): boolean {
  const { kind, state, word, error, tries, many, mark } = part;
  if (isHere(part) || mark) return false;
  if (error || tries.length > 0 || many?.counts?.failed || word.startsWith("resolved"))
    return false;
  const isWait = kind === "time" || kind === "signal";
  return state === "succeeded" || (isWait && word === "lost its race");
}

/** Shows or hides the steps of a fold. */
export function FoldButton({ of: { ref, fold } }: { readonly of: Part }) {
  const toggle = () => {
    const refs = new Set(unfolded.value);
    if (!refs.delete(ref)) refs.add(ref);
    unfolded.value = refs;
  };
  return (
    <button type="button" class="unfold" aria-expanded={fold?.isOpen} onClick={toggle}>
      {fold?.isOpen ? "Hide" : "Show"} {fold?.count}
    </button>
  );
}
