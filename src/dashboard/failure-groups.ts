/**
 * Groups failed tasks by task type and error, for the dashboard's list of errors and for retrying a
 * whole group. It works on dead letters (`letters`), the small index entries of failed tasks.
 *
 * If errors are redacted for the user, the groups are formed again from the redacted errors, so
 * that neither the groups nor their keys reveal hidden text.
 */
import { commonMessage } from "../base/text/common-message.ts";
import type { DeadLetter, Store } from "../index.ts";
import { readBounded } from "../store/bounded-reads.ts";
import { redactedLetter } from "../task/query/dead-letter.ts";
import type { Redaction } from "./redaction.ts";
import { isWithin, type RangeMs } from "./time-range.ts";

/** Most groups that are ever shown at once. */
export const GROUPS_SHOWN_MAX = 200;

/** A group of similar failures, as far as the user may see them. */
export interface FailureGroup {
  /**
   * Identifies the group: task type, error code or class, and the message without variable parts.
   */
  readonly key: string;
  /** The newest one, as shown to the user. */
  readonly last: DeadLetter;
  readonly letters: readonly DeadLetter[];
}

/** Which failures a list of errors shows, and so which of them its actions change. */
export interface FailureSearch extends RangeMs {
  readonly text: string;
}

/**
 * Turns a search into a predicate. Callers must also apply it to each group's redacted `last`, or a
 * search could be used to probe for hidden text.
 */
export function failureTest(search: FailureSearch): (letter: DeadLetter) => boolean {
  const text = search.text.toLowerCase();
  return ({ name, error, failedAt }) =>
    isWithin(search, failedAt) &&
    `${name} ${error.name} ${error.code ?? ""} ${error.message} ${error.cause?.code ?? ""}`
      .toLowerCase()
      .includes(text);
}

/** Groups similar failures, newest group first. */
export async function groupFailures(
  store: Store,
  letters: readonly DeadLetter[],
  { redact, redacts }: Redaction,
): Promise<FailureGroup[]> {
  const groups = mergeGroups(letters.map((letter) => groupOf(letter, [letter])));
  if (!redacts) return groups;
  // Reading every task would cost too much, so the newest one represents its group.
  const shown = await readBounded(
    store,
    groups.slice(0, GROUPS_SHOWN_MAX),
    async ({ last, letters: own }, store) => {
      const seen = await redactedLetter(store, last, redact);
      return seen ? [groupOf(seen, own)] : [];
    },
  );
  return mergeGroups(shown.flat());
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
function mergeGroups(groups: readonly FailureGroup[]): FailureGroup[] {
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
