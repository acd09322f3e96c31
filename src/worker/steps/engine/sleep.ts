/**
 * Prepares to put a workflow to sleep, when its handler has nothing to do but wait for steps.
 *
 * A sleep ends the attempt with one commit. That commit stores what will wake the task, and may
 * also create a few child tasks and write a few step records. Its guards (conditions on keys) make
 * it fail if a step has ended since the engine last read it, so that no wake-up is lost.
 */
import type { Sleep } from "../../../broker/moves/asleep.ts";
import { partBytes, TOGETHER_BYTES_MAX } from "../../../store/limits.ts";
import { keyUnchanged } from "../../../store/part.ts";
import { bellKey } from "../../../task/keys/step-keys.ts";
import { hasYielded } from "../../../task/records/current.ts";
import { startTasks, TaskWork } from "../kinds/task.ts";
import type { Engine } from "./step.ts";
import { UNREAD } from "./step-state.ts";
import { Waits } from "./waits.ts";

/** The most child tasks that the sleep's commit creates, and the most records that it writes. */
const STARTS_MAX = 4;
const RECORDS_MAX = 5;

/**
 * Returns the outcome that puts the workflow to sleep. Returns `undefined` if something else had to
 * happen first, such as creating many children; the caller then decides anew.
 */
export async function planSleep(engine: Engine): Promise<Sleep | undefined> {
  const { host, journal, open } = engine;
  const { attempt, runtime, store } = host;
  // A few children are created in the sleep's commit. Many or large ones are created before it, and
  // so are failed ones that run again.
  const tasks = [...open].flatMap(({ work }) => (work instanceof TaskWork ? [work] : []));
  const unstarted = tasks.filter(({ step, hasStarted }) => !step.isLost && !hasStarted);
  const ready = unstarted.filter(({ step }) => step.state.is === "ready");
  if (ready.length > STARTS_MAX || ready.some(({ isRerun }) => isRerun)) {
    return void (await startTasks(engine, ready));
  }
  await Promise.all(unstarted.map((task) => task.prepare()));
  if (unstarted.some(({ step }) => step.hasEnded)) return undefined;
  // If the task has slept before, `Waits` picks at random which of several needed steps wakes it.
  const waits = new Waits(open, true, hasYielded(attempt.state) ? runtime.random : undefined);
  const bytes = [...waits.starts].reduce((sum, { part }) => sum + partBytes(part), 0);
  if (bytes > TOGETHER_BYTES_MAX) return void (await startTasks(engine, ready));
  if (journal.queued > RECORDS_MAX) await journal.flush();
  const sleep = waits.sleep(runtime.clock.now(), attempt.ready.since);
  const guards = [...sleep.guards];
  // Signals and failed children write the task's "bell" key, to tell it that there is something to
  // read. If the bell is newer than our reads, read again. Otherwise guard on it, to miss nothing.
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
