/** Prepares the commit that puts a task to sleep (`broker/moves/asleep.ts`). */
import type { Sleep } from "../../../broker/moves/asleep.ts";
import { partBytes, TOGETHER_BYTES_MAX } from "../../../store/limits.ts";
import { keyUnchanged } from "../../../store/part.ts";
import { bellKey } from "../../../task/keys/step-keys.ts";
import { hasYielded } from "../../../task/records/current.ts";
import { startTasks, TaskWork } from "../kinds/task.ts";
import type { Engine } from "./step.ts";
import { UNREAD } from "./step-state.ts";
import { Waits } from "./waits.ts";

/** Most tasks that start in that commit, and most records that are written with it. */
const STARTS_MAX = 4;
const RECORDS_MAX = 5;

/** The sleep of a workflow; `undefined` if something else had to happen first. */
export async function planSleep(engine: Engine): Promise<Sleep | undefined> {
  const { host, journal, open } = engine;
  const { attempt, runtime, store } = host;
  // A few child tasks start in the commit of the sleep. Many or large ones start before it.
  const tasks = [...open].flatMap(({ work }) => (work instanceof TaskWork ? [work] : []));
  const waiting = tasks.filter(({ step, hasStarted }) => !step.isLost && !hasStarted);
  const ready = waiting.filter(({ step }) => step.state.is === "ready");
  if (ready.length > STARTS_MAX || ready.some(({ isRerun }) => isRerun)) {
    return void (await startTasks(engine, ready));
  }
  await Promise.all(waiting.map((task) => task.prepare()));
  if (waiting.some(({ step }) => step.hasEnded)) return undefined;
  const waits = new Waits(open, true, hasYielded(attempt.state) ? runtime.random : undefined);
  const bytes = [...waits.starts].reduce((sum, { part }) => sum + partBytes(part), 0);
  if (bytes > TOGETHER_BYTES_MAX) return void (await startTasks(engine, ready));
  if (journal.queued > RECORDS_MAX) await journal.flush();
  const sleep = waits.sleep(runtime.clock.now(), attempt.ready.since);
  const guards = [...sleep.guards];
  // Signals and failures write the bell key, so a guard on it keeps the task from missing one.
  if (waits.needsBell) {
    const key = bellKey(attempt.id);
    const notifiedAt = (await journal.withRetry(() => store.get(key)))?.modRevision ?? 0;
    if (notifiedAt > waits.seenAt) return void readAgain(engine);
    guards.push(keyUnchanged(key, notifiedAt));
  }
  return { ...sleep, guards, ...(await host.slot.beforeSleep()) };
}

/** Marks all open steps as unread, because something may have happened to them. */
export function readAgain({ open }: Engine): void {
  for (const step of open) if (step.state.is === "open") step.state = UNREAD;
}
