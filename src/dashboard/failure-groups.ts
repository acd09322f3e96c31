/**
 * Groups similar failures, using their index.
 *
 * Users who may see only a part of an error get groups based on that part, and keys that reveal no
 * more.
 */
import { STATUS_CODES } from "node:http";
import { inLanes } from "../base/async/lanes.ts";
import type { DeadLetter, Store } from "../index.ts";
import { redactedLetter } from "../task/query/dead-letter.ts";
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
    const seen = await redactedLetter(store, last, redact);
    return seen ? [groupOf(seen, own)] : [];
  });
  return gathered(shown.flat());
}

function groupOf(last: DeadLetter, letters: readonly DeadLetter[]): FailureGroup {
  const { name, error } = last;
  const key = JSON.stringify([name, error.code ?? error.name, groupMessage(error)]);
  return { key, last, letters };
}

/** The message of an error's group, with the code of its cause. */
export function groupMessage({ message, cause }: DeadLetter["error"]): string {
  const common = commonMessage(message);
  return cause?.code && !common.includes(cause.code) ? `${common} (${cause.code})` : common;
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

/** Addresses of people, and URLs. They are taken out first, because they may contain anything. */
const ADDRESSES: readonly RegExp[] = [
  /[^\s@"'`<>()[\],;:]+@[\p{L}\d-]+(?:\.[\p{L}\d-]+)*/gu,
  /\b[a-z][a-z\d+.-]*:\/\/[^\s"'`<>()]+/gi,
];

const PHRASES = Object.values(STATUS_CODES).join("|");

/** What looks like a part that differs, but tells causes apart. */
const CAUSES: readonly RegExp[] = [
  // A number that is called a status or a code, such as an exit code.
  /(?<=(?:status|code|errno|error|signal|sqlstate|exit(?:ed)?(?: with)?)["']?[ :=(]{1,3})-?\d[\dA-Z]{0,4}/,
  // An HTTP status after a verb, in brackets, at the start, or before its phrase.
  /(?<=^|[([]|(?:HTTP(?:\/[\d.]+)?|answered|responded|response|returned|received|got|failed)(?: with)?:? )[45]\d\d/,
  new RegExp(`\\b[1-5]\\d\\d(?=:? (?:${PHRASES}))`),
  // Codes of databases, and codes in JSON.
  /\b(?:ORA-|E)\d{4,5}/,
  /"(?:code|error|reason|type)": ?"[a-z_.]{3,40}"/,
  /["']E(?:CONN|TIMED|NO|ACCES|PERM|PIPE|HOST|NET|ADDR|AI_)[a-z]*["']/,
];

/** Splitting by this puts the causes at the odd places. */
const CAUSE = new RegExp(
  `(${CAUSES.map(({ source }) => source).join("|")})(?![\\w-]|[.:]\\d)`,
  "i",
);

/** What differs from one failure to the next, in the order in which it is taken out. */
const PARTS_THAT_DIFFER: readonly RegExp[] = [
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

/** Replaces addresses, paths, numbers, ids and quoted parts with `…`, but keeps codes. */
export function commonMessage(message: string): string {
  const without = (parts: readonly RegExp[], whole: string) =>
    parts.reduce((text, part) => text.replace(part, "…"), whole);
  return without(ADDRESSES, message)
    .split(CAUSE)
    .map((text, index) => (index % 2 === 1 ? text : without(PARTS_THAT_DIFFER, text)))
    .join("")
    .replace(/(?:…[\s,:/.-]*){2,}/g, "… ")
    .trimEnd()
    .slice(0, 200);
}
