/**
 * Keeps the order under `unfinished: 1` beside a paused task type: a paused task holds up the later
 * tasks of its key, although it has no permit.
 *
 * Their subqueues are blocked on a made-up semaphore for that key, without a timer. They are
 * checked again when a pause or a limit changes, or when a task enters or leaves one of them.
 */
import type { ReadyEntry } from "../../../broker/moves/take.ts";
import { semaphoreOf } from "../../../task/keys/limit-keys.ts";
import { limitsNeeded, type Subqueue } from "./subqueue.ts";
import type { SubqueuesDeps, SubqueueTable } from "./subqueue-table.ts";

/** No limit has a name that begins like this. */
const PAUSED = " paused ";

/** The made-up semaphores of a task: one for each of its limits that is `unfinished: 1` now. */
export function pauseSemaphoresOf(task: ReadyEntry, { permits }: SubqueuesDeps): string[] {
  return limitsNeeded(task)
    .filter((limit) => limit.kind === "unfinished" && permits.numberOf(limit).count <= 1)
    .map((limit) => `${PAUSED}${semaphoreOf(limit)}`);
}

/** Whether a subqueue before `position` is blocked on this semaphore. */
export function isHeldBefore(table: SubqueueTable, semaphore: string, position: string): boolean {
  return table.indexes.some(
    ({ blocked }) => (blocked.firstWaitingFor(semaphore) ?? position) < position,
  );
}

/** Call this before a subqueue's tasks change, because its paused task may be the one that goes. */
export function recheckIfHeld(table: SubqueueTable, subqueue: Subqueue | undefined): void {
  const state = subqueue?.state;
  if (state?.name !== "blocked" || !state.semaphore.startsWith(PAUSED)) return;
  for (const { blocked } of table.indexes) blocked.unblock(state.semaphore);
  table.discardChoices();
}
