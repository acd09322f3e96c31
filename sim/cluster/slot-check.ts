/** M1: no task waits beside a free slot. */
import type { CancelTimer } from "../../src/base/time/clock.ts";
import type { Journal, Waiting } from "./journal.ts";
import type { Member } from "./member.ts";
import type { ClusterPlan } from "./plan.ts";

/** The time in which a worker must react to a change. */
export const PROMPT_MS = 250;
const UNRESPONSIVE_MS = 2_000;
/** A worker may start nothing beside a task that was lost with this many workers. */
const SUSPECT_FROM = 2;

/** When workers must have reacted to something that has been true since `since`. */
function deadlineFor(journal: Journal, since: number): number {
  return since + (journal.hadUnresponsive(since) ? UNRESPONSIVE_MS : PROMPT_MS);
}

/** Times each pair of a waiting task and a worker that could start it. */
export function checkSlots(journal: Journal, plan: ClusterPlan): void {
  journal.events.setMaxListeners(0);
  for (const member of journal.members) {
    const timers = new Map<Waiting, CancelTimer>();
    const time = (task: Waiting, since: number): void => {
      const deadline = deadlineFor(journal, since);
      const expire = () => {
        if (deadlineFor(journal, since) > deadline) return time(task, since);
        const wait = `it has waited ${(deadline - since).toFixed(0)} ms`;
        const what = `${wait} beside a free slot of ${member.name} ${journal.describe(task)}`;
        journal.fail("M1", task.spec.id, what);
      };
      const { scheduler } = journal.network;
      timers.set(task, scheduler.after(deadline - journal.now, expire, { wakes: false }));
    };
    journal.events.on("change", () => {
      const startable = startableOn(member, journal, plan);
      for (const [task, cancel] of timers) {
        if (startable.includes(task)) continue;
        cancel();
        timers.delete(task);
      }
      for (const task of startable) if (!timers.has(task)) time(task, journal.now);
    });
  }
}

function startableOn(member: Member, journal: Journal, plan: ClusterPlan): Waiting[] {
  if (!member.isActive || member.isFull) return [];
  const tasks = [...journal.waiting.values()].filter(({ spec, holder, allowedAt }) => {
    if (allowedAt === undefined || !member.serves(spec)) return false;
    // Such a task has to wait for its rescue.
    if (holder && (holder.health !== "responsive" || holder.id === undefined)) return false;
    const concurrency = plan.queueConcurrency?.[spec.queue];
    return concurrency === undefined || member.slotsUsedBy(spec.queue) < concurrency;
  });
  return tasks.length > 0 && runsSuspect(member, journal) ? [] : tasks;
}

function runsSuspect({ id }: Member, journal: Journal): boolean {
  if (!journal.hadUnresponsive(0)) return false;
  return [...journal.history.tasks.values()].some(
    ({ state }) =>
      state?.state === "running" && state.worker === id && (state.lost ?? 0) >= SUSPECT_FROM,
  );
}
