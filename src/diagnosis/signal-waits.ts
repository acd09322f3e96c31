/**
 * Explains workflows that wait too long for a signal. If one has unread signals of other names, its
 * sender may use a wrong name.
 */
import { firstFew } from "../base/text/first-few.ts";
import { shown } from "../base/values/options.ts";
import { CHANGES } from "../broker/why/changes.ts";
import { TASK_STEPS } from "../broker/why/task-steps.ts";
import type { Store } from "../store/store.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { isCallbackSignal } from "../task/steps/callback-token.ts";
import { readUnread } from "../task/steps/unread-signals.ts";
import { type AdviceFields, advise } from "./finding.ts";

/** Most workflows whose unread signals are read. */
const TASKS_MAX = 3;
/** Most signals that are read of each. */
const SIGNALS_MAX = 20;

/**
 * The cause of the wait of these workflows, which are ordered by age, and advice if they have
 * unread signals. Returns `undefined` unless the oldest waits for a signal.
 */
export async function explainSignalWait(
  store: Store,
  tasks: readonly StoredTask[],
): Promise<{ readonly cause: string; readonly advice?: AdviceFields } | undefined> {
  const awaitedBy = ({ state }: StoredTask) => state?.asleep?.signals ?? [];
  const awaited = tasks[0] ? awaitedBy(tasks[0]).filter((name) => !isCallbackSignal(name)) : [];
  const [signal] = awaited;
  if (signal === undefined) return undefined;
  const isOnly = awaited.length === 1;
  const cause = isOnly
    ? `The signal ${shown(signal)} has not arrived`
    : `The signals ${firstFew(awaited.map(shown), 5)} have not arrived`;
  const waiting = tasks.filter((task) => awaitedBy(task).includes(signal));
  for (const task of waiting.slice(0, TASKS_MAX)) {
    const unread = (await readUnread(store, task.id, SIGNALS_MAX)).map(({ name }) => name);
    const names = [...new Set(unread)].filter((name) => !awaitedBy(task).includes(name)).sort();
    if (names.length === 0) continue;
    const advice = advise(
      TASK_STEPS.correctSignalName(signal),
      CHANGES.sendSignal(task.id, signal),
    );
    return {
      cause: `${cause}, but there are unread signals named ${firstFew(names.map(shown), 5)}`,
      ...(isOnly && { advice }),
    };
  }
  return { cause };
}
