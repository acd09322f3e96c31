/** A watch gets each change once and in order, up to the last. `settle()` reports a real end. */
import { disturbances, hadFault, lateExcuse } from "./faults.ts";
import type { Journal, Process, Wait, Watch } from "./journal.ts";
import type { Rule } from "./manual.ts";
import { type Span, timeText } from "./spans.ts";
import { isEnd } from "./tasks.ts";
import type { Verdicts } from "./verdicts.ts";

/** A change reaches its watchers within this time. */
const NOTIFICATION_MS = 1_000;

/** Judges each watch and each wait for an end. */
export function checkWatches(journal: Journal, verdicts: Verdicts): void {
  const expectSoon = (rule: Rule, id: string, process: Process, { from, until }: Span) => {
    const wait = { from, until: Math.min(until, process.stopsAt, journal.endedAt) };
    verdicts.expect(rule, id, wait.until - from <= NOTIFICATION_MS, () => [
      `by ${timeText(wait.until)}, ${process.name} had not heard of its change at ${timeText(from)}`,
      lateExcuse(wait, NOTIFICATION_MS, disturbances(journal, [process], "watch")),
    ]);
  };
  for (const watch of journal.watches) {
    const missed = checkSeen(journal, watch, verdicts);
    if (!missed) continue;
    const since = { from: Math.max(missed.at, watch.from), until: watch.until };
    expectSoon("watches: changes", missed.id, watch.process, since);
  }
  for (const wait of journal.waits) {
    const end = checkOutcome(journal, wait, verdicts);
    if (!end) continue;
    const since = { from: Math.max(end.from, wait.from), until: Math.min(end.until, wait.until) };
    expectSoon("watches: end", wait.id, wait.process, since);
  }
}

/** Returns the first change that the watch has not reached. */
function checkSeen(journal: Journal, { after, seen, process }: Watch, verdicts: Verdicts) {
  const real = journal.changes.filter(({ revision }) => revision > after);
  for (const [index, { revision, id, state }] of seen.entries()) {
    const next = real[index];
    const isNext = next?.revision === revision && next.id === id;
    verdicts.expect("watches: changes", id, isNext && next.state === state, () => [
      `${process.name} has seen it ${state} @${revision}, instead of ${JSON.stringify(next)}`,
    ]);
    if (!isNext) return undefined;
  }
  return real[seen.length];
}

/** Returns the first end that the wait must notice. */
function checkOutcome(journal: Journal, wait: Wait, verdicts: Verdicts) {
  const { id, outcome = "", process } = wait;
  const tasks = journal.tasks.filter((task) => task.id === id && task.from <= wait.until);
  const ends = tasks.flatMap(({ phases }) => phases.filter(isEnd));
  const complain = () =>
    [`${process.name} was told ${outcome} at ${timeText(wait.until)}`] as const;
  if (outcome === "TASK_NOT_FOUND" && wait.isOwn) {
    const isGone = tasks.some(({ until }) => until <= wait.until);
    verdicts.expect("watches: end", id, isGone, complain);
  } else if (/^[a-z]+$/.test(outcome) && !(wait.states && process.stopsAt <= wait.until)) {
    // Closing the app ends a watch in any state.
    const isReal = ends.some(({ state, from }) => state === outcome && from <= wait.until);
    verdicts.expect("watches: end", id, isReal, complain);
    const real = pathOf(tasks.flatMap(({ phases }) => phases.map(({ state }) => state)));
    const seen = wait.states && pathOf(wait.states);
    if (seen) {
      verdicts.expect("watches: changes", id, real.includes(seen), () => [
        `${process.name} has seen it ${seen}, but it was ${real}`,
        hadFault(journal, "lost history", wait, process) && "lost history",
      ]);
    }
  }
  return ends.find(({ until }) => until > wait.from);
}

/** A watch also shows progress, so a state may repeat. */
function pathOf(states: readonly string[]): string {
  return states.filter((state, at) => state !== states[at - 1]).join(", ");
}
