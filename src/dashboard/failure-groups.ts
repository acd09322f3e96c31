/**
 * Groups failed tasks by task type and error, for the dashboard's list of errors and for retrying a
 * whole group. It works on dead letters, the small index entries of failed tasks.
 *
 * If errors are redacted for the user, the groups are formed again from the redacted errors, so
 * that neither the groups nor their keys reveal hidden text.
 */
import { Breather } from "../base/async/breather.ts";
import { commonMessage } from "../base/text/common-message.ts";
import { sharedMessage } from "../base/text/shared-message.ts";
import { systemClock } from "../base/time/clock.ts";
import type { ErrorMessage } from "../client/contract.ts";
import { readRetrying } from "../diagnosis/retries.ts";
import type { DeadLetter, Store } from "../index.ts";
import { readBounded } from "../store/bounded-reads.ts";
import { firstCoded } from "../task/failure.ts";
import { redactedDeadLetter } from "../task/query/dead-letter.ts";
import { hasPattern, PATTERNS_MAX, patternsOf } from "./message-patterns.ts";
import type { Redaction } from "./redaction.ts";
import { isWithin, type RangeMs } from "./time-range.ts";

/** Most groups that are ever shown at once. */
export const GROUPS_SHOWN_MAX = 200;

/** Most tasks of a group that are read in order to redact each of their messages. */
const REDACTED_MAX = 1_000;

/** A group of similar failures, as far as the user may see them. */
export interface FailureGroup {
  /** The task type, the error's codes or class, its status, and its message's constant words. */
  readonly key: string;
  /** The newest one, as shown to the user. */
  readonly last: DeadLetter;
  readonly failures: readonly DeadLetter[];
}

/** Presents the tasks that will be retried as failures, so that they are grouped the same way. */
export async function readRetriedFailures(
  store: Store,
  now: number,
): Promise<{ readonly letters: readonly DeadLetter[]; readonly complete: boolean }> {
  const { tasks, more } = await readRetrying(store, now);
  const letters = tasks.flatMap(
    ({ view: { id, name, queue, attempt, error }, at }): DeadLetter[] =>
      error ? [{ id, name, queue, attempt, error, reason: "error", failedAt: new Date(at) }] : [],
  );
  return { letters, complete: !more };
}

/**
 * Turns a search into a predicate. Callers must also apply it to each group's redacted `last`, or a
 * search could be used to probe for hidden text.
 */
export function failureTest(search: RangeMs & { text: string }): (failure: DeadLetter) => boolean {
  const text = search.text.toLowerCase();
  return ({ name, error, failedAt }) =>
    isWithin(search, failedAt) &&
    `${name} ${error.name} ${error.code ?? ""} ${withCodes(error.message, error)}`
      .toLowerCase()
      .includes(text);
}

/** Groups similar failures, newest group first. */
export async function groupFailures(
  store: Store,
  failures: readonly DeadLetter[],
  { redact, mayHideData }: Redaction,
): Promise<FailureGroup[]> {
  const breather = new Breather(systemClock);
  const groups = mergeGroups(await breather.map(failures, (one) => groupOf(one, [one])));
  if (!mayHideData) return groups;
  // Reading every task would cost too much, so the newest one represents its group.
  const newest = groups.slice(0, GROUPS_SHOWN_MAX);
  const shown = await readBounded(store, newest, async ({ last, failures }, store) => {
    const redacted = await redactedDeadLetter(store, last, redact);
    return redacted ? [groupOf(redacted, failures)] : [];
  });
  return mergeGroups(shown.flat());
}

function groupOf(last: DeadLetter, failures: readonly DeadLetter[]): FailureGroup {
  const { name, error } = last;
  const key = JSON.stringify([
    name,
    error.code ?? error.name,
    withCodes(commonMessage(error.message), error),
  ]);
  return { key, last, failures };
}

/** The words that all messages of a group share, with their status and the code of their cause. */
export function groupMessage({ last, failures }: FailureGroup, { mayHideData }: Redaction): string {
  const { error } = last;
  if (!mayHideData) {
    const messages = [last, ...failures].map((failure) => failure.error.message);
    return withCodes(sharedMessage(messages), error);
  }
  // Only `last` was redacted. That the others share its names or numbers may itself be a secret.
  const isAlone = failures.length === 1;
  return withCodes(isAlone ? sharedMessage([error.message]) : commonMessage(error.message), error);
}

/** The most frequent messages of a group; empty if they are all alike, or cannot be shown. */
export async function distinctMessages(
  store: Store,
  group: FailureGroup,
  redaction: Redaction,
): Promise<ErrorMessage[]> {
  const failures = await visibleFailures(store, group, redaction);
  const messages = failures.map(({ error }) => error.message);
  const patterns = await patternsOf(messages, new Breather(systemClock));
  const byPattern = Map.groupBy(failures, (_, index) => patterns[index] ?? "");
  if (byPattern.size < 2) return [];
  return [...byPattern]
    .map(([message, alike]) => ({ message, count: alike.length, example: alike[0]?.id ?? "" }))
    .filter(({ message }) => message !== "")
    .sort((a, b) => b.count - a.count || (a.message < b.message ? -1 : 1))
    .slice(0, PATTERNS_MAX);
}

/** The failures of a group that have one of its {@link distinctMessages}. */
export async function failuresWith(
  store: Store,
  group: FailureGroup,
  message: string,
  redaction: Redaction,
): Promise<DeadLetter[]> {
  const failures = await visibleFailures(store, group, redaction);
  return failures.filter(({ error }) => hasPattern(error.message, message));
}

/** Each failure of a group as the user may see it; none if too many would have to be redacted. */
async function visibleFailures(
  store: Store,
  { failures }: FailureGroup,
  { redact, mayHideData }: Redaction,
): Promise<readonly DeadLetter[]> {
  if (!mayHideData) return failures;
  if (failures.length > REDACTED_MAX) return [];
  const redacted = await readBounded(store, failures, (failure, store) =>
    redactedDeadLetter(store, failure, redact),
  );
  return redacted.filter((failure) => failure !== undefined);
}

/** Adds what was recorded to tell causes apart, unless the message has it already. */
function withCodes(message: string, { cause, status }: DeadLetter["error"]): string {
  const code = firstCoded(cause)?.code ?? cause?.code;
  const missing = [
    ...(code && !message.includes(code) ? [code] : []),
    ...(status && !message.split(/\D+/).includes(`${status}`) ? [`status ${status}`] : []),
  ];
  return missing.length > 0 ? `${message} (${missing.join(", ")})` : message;
}

/** Merges groups with the same key. */
function mergeGroups(groups: readonly FailureGroup[]): FailureGroup[] {
  const merged = [...Map.groupBy(groups, ({ key }) => key)].map(([key, alike]) => ({
    key,
    last: alike.map(({ last }) => last).reduce((a, b) => (b.failedAt >= a.failedAt ? b : a)),
    failures: alike.flatMap(({ failures }) => failures),
  }));
  return merged.sort((a, b) => b.last.failedAt.getTime() - a.last.failedAt.getTime());
}
