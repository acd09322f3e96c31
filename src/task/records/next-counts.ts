/**
 * How the counters in a task's state (`counts.ts`) change after each kind of event. Each function
 * returns only the changed counters, which the caller merges into the next state.
 *
 * The retry policy counts `attempt - lost - spent`. So an attempt is exempted from it by adding one
 * to `lost`, if the task is blamed for the death of its worker, or else to `spent`.
 */
import type { Counts } from "./records.ts";

/** The handler has snoozed the task. */
export function afterSnooze({ snoozed = 0 }: Counts): Pick<Counts, "snoozed"> {
  return { snoozed: snoozed + 1 };
}

/** The workflow has fallen asleep, or was paused. */
export function afterSleep({ snoozed = 0, slept = 0 }: Counts): Pick<Counts, "snoozed" | "slept"> {
  return { snoozed: snoozed + 1, slept: slept + 1 };
}

/** The attempt has failed in a step. Steps have their own retries, so the attempt is exempt. */
export function afterFailedTry({ spent = 0 }: Counts): Pick<Counts, "spent"> {
  return { spent: spent + 1 };
}

/**
 * The attempt's worker has died, and the task is now blamed for `blamedLosses` deaths in all. With
 * `lost: 2` before, 3 attempts have been lost. If the task is blamed for 2 of them, `lost` stays 2,
 * and `spent` rises by 1.
 */
export function afterLoss(
  { lost = 0, spent = 0 }: Counts,
  blamedLosses: number,
): Pick<Counts, "lost" | "spent"> {
  const blamelessLosses = lost + 1 - blamedLosses;
  const nextSpent = spent + blamelessLosses;
  return nextSpent > 0 ? { lost: blamedLosses, spent: nextSpent } : { lost: blamedLosses };
}

/**
 * The task has ended an attempt without killing its worker, which clears it of suspicion
 * (`broker/moves/suspects.ts`). It stays blamed for at most `lossesMax` deaths.
 */
export function afterCleared(
  { lost = 0, spent = 0 }: Partial<Counts>,
  lossesMax: number,
): Pick<Counts, "lost" | "spent" | "accused"> {
  const clearedLosses = lost - lossesMax;
  return clearedLosses > 0 ? { lost: lossesMax, spent: spent + clearedLosses, accused: 0 } : {};
}
