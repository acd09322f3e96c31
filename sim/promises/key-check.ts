/** Calls with one key are combined as `unique`, `throttle` and `debounce` say, and no others. */
import { callsOf, effectOf, isTouched, wasCalled } from "./calls.ts";
import { clockExcuse, ROUNDING_MS } from "./faults.ts";
import type { Claim, Journal, Order, Task } from "./journal.ts";
import { byStart, covers, overlaps, timeText } from "./spans.ts";
import { isEnd, openSpans } from "./tasks.ts";
import type { Verdicts } from "./verdicts.ts";

/** The calls with one key, and their tasks in the order of creation. */
interface Keyed {
  readonly journal: Journal;
  readonly claim: Claim;
  readonly orders: readonly Order[];
  readonly tasks: readonly Task[];
  /** The calls that have got an earlier task because of the key. */
  readonly joins: readonly (readonly [Order, Task])[];
}

/** Judges each key. `sim/replace` judges `replace` and `again`. */
export function checkKeys(journal: Journal, verdicts: Verdicts): void {
  const keyOf = ({ name, asked: { claim } }: Order) => `${name} ${claim?.kind} ${claim?.key}`;
  for (const orders of Map.groupBy(journal.orders, keyOf).values()) {
    const claim = orders[0]?.asked.claim;
    // A refused request becomes a failed task, which never has the key.
    const tasks = orders
      .flatMap((order) => order.tasks.filter(({ phases }) => phases[0]?.state !== "failed"))
      .sort(byStart);
    const joins = orders.flatMap((order): [Order, Task][] => {
      const { answer, asked, call } = order;
      if (!answer || answer.created || answer.id === asked.id) return [];
      const task = journal.tasks.findLast(({ id, from }) => id === answer.id && from <= call.until);
      if (!task?.order || task.order === order) return [];
      const hasKey = task.name === order.name && task.order.asked.claim?.key === claim?.key;
      verdicts.expect("keys: unique", task.id, claim !== undefined && hasKey, () => [
        `a call at ${timeText(call.from)} has joined it without its key`,
      ]);
      return [[order, task]];
    });
    if (!claim) continue;
    const keyed = { journal, claim, orders, tasks, joins };
    if (claim.kind === "unique") checkUnique(keyed, verdicts);
    if (claim.kind === "throttle") checkThrottle(keyed, verdicts);
    if (claim.kind === "debounce") checkDebounce(keyed, verdicts);
  }
}

function checkUnique({ tasks, joins }: Keyed, verdicts: Verdicts): void {
  const held = tasks.flatMap((task) => openSpans(task).map((span) => ({ ...span, task })));
  for (const { task, from } of held) {
    const other = held.find((each) => each.task !== task && covers(each, from));
    verdicts.expect("keys: unique", task.id, !other, () => [
      `at ${timeText(from)} it has the same key as ${other?.task.id}`,
    ]);
  }
  for (const [{ call }, task] of joins) {
    const wasOpen = openSpans(task).some((span) => overlaps(span, call));
    verdicts.expect("keys: unique", task.id, wasOpen, () => [
      `a call at ${timeText(call.from)} has joined it after its end`,
    ]);
  }
}

function checkThrottle({ journal, claim, tasks, joins }: Keyed, verdicts: Verdicts): void {
  for (const [index, task] of tasks.entries()) {
    const from = tasks[index - 1]?.order?.call.from;
    if (from === undefined) continue;
    const earlyMs = from + claim.ms - task.from;
    const since = { from, until: task.from };
    const isFree = earlyMs <= ROUNDING_MS || wasCalled(journal, task, ["erase"], since);
    verdicts.expect("keys: throttle", task.id, isFree, () => [
      `it was created ${timeText(earlyMs)} ms before the end of the period`,
      clockExcuse(journal, since, earlyMs),
    ]);
  }
  for (const [{ call }, task] of joins) {
    const lateMs = call.from - task.from - claim.ms;
    verdicts.expect("keys: throttle", task.id, lateMs <= ROUNDING_MS, () => [
      `a call has joined it ${timeText(lateMs)} ms after its period`,
      clockExcuse(journal, { from: task.order?.call.from ?? 0, until: call.until }, lateMs),
    ]);
  }
}

function checkDebounce({ journal, claim, orders, tasks, joins }: Keyed, verdicts: Verdicts): void {
  const startOf = (task: Task) => task.phases.find((each) => each.holder || isEnd(each));
  for (const [index, task] of tasks.entries()) {
    const before = tasks[index - 1];
    if (!before) continue;
    const waitedUntil = startOf(before)?.from ?? before.until;
    verdicts.expect("keys: debounce", task.id, waitedUntil <= task.from, () => [
      `it was created at ${timeText(task.from)}, while ${before.id} was waiting`,
    ]);
  }
  for (const [{ call }, task] of joins) {
    // A task that was given back waits again, and a call can join it for its next start.
    const waits = task.phases.filter((each) => !each.holder && !isEnd(each));
    const joined = waits.findLast((each) => overlaps(each, call));
    const start = task.phases.find((each) => each.holder && each.from >= (joined?.until ?? 0));
    const [run] = start?.runs ?? [];
    if (!run) continue;
    const firstAt = task.order?.call.from ?? 0;
    const dueAt = Math.max(call.from, Math.min(call.from + claim.ms, firstAt + claim.maxWaitMs));
    // An edit or a manual retry gives the task a new time; `time-check.ts` judges that one.
    const edits = callsOf(journal, "edit").filter(({ options }) => options.in !== undefined);
    const isMoved = [...edits, ...callsOf(journal, "retry")]
      .filter(({ subject }) => subject === task.id)
      .some((move) => overlaps(effectOf(journal, move), { from: call.from, until: run.from }));
    verdicts.expect("keys: debounce", task.id, isMoved || dueAt - run.from <= ROUNDING_MS, () => [
      `it started at ${timeText(run.from)}, although a call joined it at ${timeText(call.from)}`,
      clockExcuse(journal, { from: firstAt, until: run.from }, dueAt - run.from),
    ]);
    const source = orders.findLast(({ input }) => input === run.input)?.call;
    const isOlder = source?.outcome === "done" && source.until < call.from;
    verdicts.expect("keys: debounce", task.id, !isOlder, () => [
      `it has run with an input from before the call at ${timeText(call.from)}`,
      source && isTouched(journal, source) && "delayed request",
    ]);
  }
}
