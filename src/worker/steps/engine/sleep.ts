/**
 * Prepares to put a workflow to sleep, when its handler has nothing to do but wait for steps.
 *
 * A sleep ends the attempt with one commit. That commit stores what will wake the task, and may
 * also create a few child tasks and write a few step records. Its guards make it fail if a step has
 * ended since the engine last read it, so that no wake-up is lost.
 */
import type { Sleep } from "../../../broker/moves/asleep.ts";
import { partBytes, TOGETHER_BYTES_MAX } from "../../../store/limits.ts";
import { keyUnchanged } from "../../../store/part.ts";
import { notificationKey } from "../../../task/keys/step-keys.ts";
import { hasSnoozedOrSlept } from "../../../task/records/current.ts";
import { startTasks, TaskWork } from "../kinds/task.ts";
import type { Engine } from "./step.ts";
import { UNREAD } from "./step-state.ts";
import { Waits } from "./waits.ts";

/** The most child tasks that the sleep's commit creates, and the most records that it writes. */
const STARTS_MAX = 4;
const RECORDS_MAX = 5;

/** Returns the outcome that puts the workflow to sleep, unless something had to happen first. */
export async function planSleep(engine: Engine): Promise<Sleep | "decide again"> {
  const { host, journal, open } = engine;
  const { attempt, runtime, store } = host;
  const tasks = [...open].flatMap(({ work }) => (work instanceof TaskWork ? [work] : []));
  // Of the children that do not exist yet, some can start now. The others wait for their input.
  const uncreated = tasks.filter(({ step, hasStarted }) => !step.isLost && !hasStarted);
  const startable = uncreated.filter(({ step }) => step.state.is === "ready");
  // Many or large children are created before the sleep's commit, and so are those that run again.
  if (startable.length > STARTS_MAX || startable.some(({ isRerun }) => isRerun)) {
    await startTasks(engine, startable);
    return "decide again";
  }
  await Promise.all(uncreated.map((task) => task.prepare()));
  if (uncreated.some(({ step }) => step.hasEnded)) return "decide again";
  const isFirst = !hasSnoozedOrSlept(attempt.state);
  const waits = new Waits(open, { isSleep: true, isFirst, random: runtime.random });
  const bytes = [...waits.newChildren].reduce((sum, { part }) => sum + partBytes(part), 0);
  if (bytes > TOGETHER_BYTES_MAX) {
    await startTasks(engine, startable);
    return "decide again";
  }
  if (journal.queue.length > RECORDS_MAX) await journal.flush();
  const sleep = waits.sleep(runtime.clock.now(), attempt.ready.since);
  const guards = [...sleep.guards];
  // Signals and failed children write the task's notification key. If that is newer than our reads,
  // read again. Otherwise guard on it, to miss nothing.
  if (waits.needsNotifications) {
    const key = notificationKey(attempt.id);
    const notifiedAt = (await journal.withRetry(() => store.get(key)))?.modRevision ?? 0;
    if (notifiedAt > waits.seenAt) {
      markStepsUnread(engine);
      return "decide again";
    }
    guards.push(keyUnchanged(key, notifiedAt));
  }
  return { ...sleep, guards, ...(await host.slot.beforeSleep()) };
}

/** Has the loop read all open steps again, because something may have happened to them. */
export function markStepsUnread({ open }: Engine): void {
  for (const step of open) if (step.state.is === "open") step.state = UNREAD;
}
