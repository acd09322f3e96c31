/** Decides how long a workflow waits for its steps in memory before it goes to sleep. */

import { kindOf } from "../../base/values/canvas-names.ts";
import { isSuspect } from "../../broker/moves/suspects.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import type { QueueSettingsView } from "../take/queue-settings.ts";
import type { AttemptRun } from "./attempt-run.ts";

/**
 * How long the handler of an attempt stays awake while it waits for steps and nothing moves.
 *
 * `awakeMs` by default, but not at all if others would wait for what it holds: a permit, one of the
 * few slots of a queue with a limit of its own, the slot of a batch, or a host that a suspect has
 * for itself. A canvas is code of our own that waits for nothing but steps. If a branch was left
 * behind before, its handler stays awake for long enough all the same.
 */
export function awakeTimeoutOf(
  { attempt, batch, spec }: AttemptRun,
  { awakeMs, settings }: { readonly awakeMs: number; readonly settings: QueueSettingsView },
): number {
  const { state, lent, ready, position } = attempt;
  const { concurrency, order } = settings.of(position.queue).record;
  const holdsPermit = (state.permits ?? lent ?? []).length > 0;
  const isCounted = concurrency !== undefined || order === "strict";
  const isSingle = position.idle === true || isSuspect(ready);
  const sharesSlot = batch !== undefined || spec?.chunk === true;
  const holdsUp = holdsPermit || isCounted || isSingle || sharesSlot || playsCanvas(attempt);
  return Math.max(state.awakeMs ?? 0, holdsUp ? 0 : awakeMs);
}

/** Whether the handler of an attempt is our own code, which plays a canvas. */
export function playsCanvas({ ready }: Attempt): boolean {
  return kindOf(ready.name) !== ready.name;
}
