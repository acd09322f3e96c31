import { kindOf } from "../../base/values/canvas-names.ts";
import { isSuspect } from "../../broker/moves/suspects.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import type { QueueSettingsView } from "../take/queue-settings.ts";
import type { AttemptRun } from "./attempt-run.ts";

/**
 * How long a workflow waits for its steps in memory before it goes to sleep.
 *
 * The default is `awakeMs`. It is 0 if others would wait for what the workflow holds: a permit, a
 * slot of a queue with its own limit, the slot of a batch, or a worker that runs it alone as a
 * crash suspect. It is also 0 for a canvas (`chain`, `group`), which waits for nothing but steps.
 * If an earlier sleep cut off a branch, the state has a minimum (`abandoned-handlers.ts`).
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

/** Whether the handler of an attempt is our own code, which runs a canvas such as a `chain`. */
export function playsCanvas({ ready }: Attempt): boolean {
  return kindOf(ready.name) !== ready.name;
}
