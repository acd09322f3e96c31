/**
 * Refines the reason of a task that waits for a slot or a permit, by examining the running tasks
 * that hold these. If they all seem to hang, the wait is "stalled", and the advice changes.
 */

import { ageText } from "../../base/time/duration.ts";
import { readBounded } from "../../store/bounded-reads.ts";
import type { Store } from "../../store/store.ts";
import { readOutline } from "../../task/read/outline.ts";
import type { RunningTask } from "../../task/read/running-view.ts";
import { readTimesByType } from "../../task/read/usual-times.ts";
import { hangAdvice } from "./cancel-advice.ts";
import {
  stalled,
  type WhyReason,
  type WhyRemedy,
  withDetails,
  withRemedy,
  withStep,
} from "./reason.ts";
import { STALL_MS } from "./rules.ts";
import { findGone, findSilent, releaseText, silenceText } from "./silent-workers.ts";
import { TASK_STEPS } from "./task-steps.ts";
import { allowanceOf, lastProgressAt } from "./too-long.ts";

/** Most running tasks that are read to decide whether a wait is stalled. */
const HOLDERS_MAX = 20;

/**
 * If all `holders` seem to hang, marks the reason as stalled, and suggests a cancel. If the worker
 * of one is silent or gone, the reason says that instead. The workers' leases are read before a
 * cancel is advised, and always if `readsLeases` is set.
 */
export async function withStateOfHolders(
  store: Store,
  reason: WhyReason,
  holders: readonly RunningTask[],
  now: number,
  readsLeases = false,
): Promise<WhyReason> {
  const checked = await stalledIfAllHang(store, reason, holders, now);
  if (!readsLeases && !checked.stalled) return checked;
  const workers = holders.map(({ worker }) => worker);
  const [silent, gone] = await Promise.all([findSilent(store, workers), findGone(store, workers)]);
  const orphan = holders.find(({ worker }) => worker === (silent?.id ?? gone));
  if (!orphan) return checked;
  const workerText = silent ? silenceText(silent) : "worker is gone";
  const release = silent
    ? releaseText(silent)
    : "Any running worker releases its tasks and permits";
  const details = [`It waits for task ${orphan.id}, whose ${workerText}`, release];
  // Do not advise a cancel: it would lose that task, and would free nothing until another worker
  // has recovered the dead worker's tasks.
  const explained = withDetails(withoutHigherLimit(reason, "etask doctor"), details);
  const subject = { kind: "task", name: orphan.id } as const;
  return { ...explained, subject, ...(checked.stalled && { stalled: true }) };
}

async function stalledIfAllHang(
  store: Store,
  reason: WhyReason,
  holders: readonly RunningTask[],
  now: number,
): Promise<WhyReason> {
  const youngestMs = Math.min(...holders.map(({ takenAt }) => now - (takenAt?.getTime() ?? now)));
  if (!holders[0] || youngestMs < STALL_MS) return reason;
  const types = await readTimesByType(store, now);
  const hung = await readBounded(store, holders.slice(0, HOLDERS_MAX), async ({ id }, store) => {
    const task = await readOutline(store, id);
    // The same threshold as that of `running-too-long`, but a task that reports progress is alive.
    const allowance = task && allowanceOf(task, types);
    if (!task || allowance?.code !== "running") return undefined;
    const ms = Math.max(STALL_MS, allowance.until - allowance.since);
    return now - lastProgressAt(task) >= ms ? task : undefined;
  });
  if (!hung[0] || hung.includes(undefined)) return reason;
  const { id } = hung[0];
  const { cautions, remedy, instead } = await hangAdvice(store, hung[0]);
  const step = instead ?? TASK_STEPS.cancelHolder(id, cautions.at(-1));
  const others = holders.length === 1 ? "has" : `and ${holders.length - 1} more have`;
  const evidence = `Task ${id} ${others} been running for ${ageText(youngestMs)}`;
  const facts = stalled(withoutHigherLimit(reason, remedy), evidence);
  const explained = withStep(withDetails(facts, cautions.slice(0, -1)), step);
  return { ...explained, subject: { kind: "task", name: id } };
}

/** Replaces the remedy, and drops the offer of a higher limit, for cases where that is unsafe. */
export function withoutHigherLimit(reason: WhyReason, remedy: WhyRemedy): WhyReason {
  if (!reason.limit) return withRemedy(reason, remedy);
  const { more: _more, ...limit } = reason.limit;
  return withRemedy({ ...reason, limit }, remedy);
}
