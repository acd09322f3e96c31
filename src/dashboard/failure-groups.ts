/**
 * Groups similar failures, using their index.
 *
 * Users who may see only a part of an error get groups based on that part, and keys that reveal no
 * more.
 */
import { inLanes } from "../base/lanes.ts";
import type { DeadLetter, Store } from "../index.ts";
import { readTask } from "../task/read/task-reader.ts";
import { viewOf } from "../task/read/view.ts";
import type { Redaction } from "./redaction.ts";

/** Most groups that are ever shown at once. */
export const GROUPS_SHOWN_MAX = 200;

/** A group of similar failures, as far as the user may see them. */
export interface FailureGroup {
  /** The task, the error, and its message without the parts that differ. */
  readonly key: string;
  /** The newest one, as shown to the user. */
  readonly last: DeadLetter;
  readonly letters: readonly DeadLetter[];
}

/** Groups similar failures, newest group first. */
export async function groupFailures(
  store: Store,
  letters: readonly DeadLetter[],
  { redact, redacts }: Redaction,
): Promise<FailureGroup[]> {
  const groups = gathered(letters.map((letter) => groupOf(letter, [letter])));
  if (!redacts) return groups;
  // Reading every task would cost too much, so the newest one represents its group.
  const shown = await inLanes(groups.slice(0, GROUPS_SHOWN_MAX), async ({ last, letters: own }) => {
    const seen = await seenLetter(store, last, redact);
    return seen ? [groupOf(seen, own)] : [];
  });
  return gathered(shown.flat());
}

function groupOf(last: DeadLetter, letters: readonly DeadLetter[]): FailureGroup {
  const { name, error } = last;
  const key = JSON.stringify([name, error.code ?? error.name, commonMessage(error.message)]);
  return { key, last, letters };
}

/** Merges groups with the same key. */
function gathered(groups: readonly FailureGroup[]): FailureGroup[] {
  const found = new Map<string, { key: string; last: DeadLetter; letters: DeadLetter[] }>();
  for (const { key, last, letters } of groups) {
    const known = found.get(key);
    if (!known) {
      found.set(key, { key, last, letters: [...letters] });
      continue;
    }
    for (const letter of letters) known.letters.push(letter);
    if (last.failedAt >= known.last.failedAt) known.last = last;
  }
  return [...found.values()].toSorted(
    (a, b) => b.last.failedAt.getTime() - a.last.failedAt.getTime(),
  );
}

/** The index contains only errors, but `redact` may need the whole task. */
async function seenLetter(
  store: Store,
  letter: DeadLetter,
  redact: Redaction["redact"],
): Promise<DeadLetter | undefined> {
  const task = await readTask(store, letter.id);
  if (!task) return undefined;
  const { name, error = { name: "Error", message: "" } } = redact({
    ...viewOf(task),
    error: letter.error,
  });
  return { ...letter, name, error };
}

/** What differs from one failure to the next, in the order in which it is taken out. */
const PARTS_THAT_DIFFER: readonly RegExp[] = [
  // Addresses of people.
  /[^\s@"'`<>()[\],;:]+@[\p{L}\d-]+(?:\.[\p{L}\d-]+)*/gu,
  // URLs.
  /\b[a-z][a-z\d+.-]*:\/\/[^\s"'`<>()]+/gi,
  // Quoted parts.
  /"[^"]*"|'[^']*'|`[^`]*`/g,
  // Names of hosts: with a port, with many parts, or with an ending that files do not have.
  /\b[a-z][\w-]*(?:\.[\w-]+)*:\d{2,5}\b/gi,
  /\b(?:[\w-]+\.){2,}[a-z]{2,}\b/gi,
  /\b(?:[\w-]+\.)+(?:com|org|net|io|dev|cloud|example|internal|local|lan)\b/gi,
  // Paths of files: those that end like the name of a file, and those that begin at the root.
  /(?<![\w./\\…@%+~-])[\w.@%+~-]*(?:\/[\w.@%+~()-]+)+\.[a-z][a-z\d]{0,4}\b(?!\/)/gi,
  /(?<![\w./…])(?:[a-z]:)?(?:[\\/][\w.@%+~-]+){2,}/gi,
  // Numbers and ids.
  /\b(?=\w*\d)[\w-]{6,}\b|\d+(?:\.\d+)*/g,
];

/** Replaces addresses, paths, numbers, ids and quoted parts with `…`. */
export function commonMessage(message: string): string {
  return PARTS_THAT_DIFFER.reduce((text, part) => text.replace(part, "…"), message)
    .replace(/(?:…[\s,:/.-]*){2,}/g, "… ")
    .trimEnd()
    .slice(0, 200);
}
