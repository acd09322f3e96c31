import { nextTurn } from "../../base/time/clock.ts";
import type { Outcome } from "../../broker/moves/finish.ts";
import type { Again } from "../../task/define/outcome.ts";
import { takeInput } from "../../task/define/taken-input.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { untilReleased } from "../../task/loop-hold.ts";
import type { AttemptRun, AttemptRunDeps } from "./attempt-run.ts";

/** A loop looks for callers that hold it in every n-th round: well within their 200 tries. */
const HOLD_ROUNDS = 16;

/** The outcome when a handler returns `again`. @throws like `delay` for a bad input. */
export async function startOver(
  task: RegisteredTask,
  run: AttemptRun,
  { input }: Again,
  { store, runtime, resultBytesMax }: AttemptRunDeps & { readonly resultBytesMax: number },
): Promise<Outcome> {
  const taken = takeInput(task, input, resultBytesMax);
  const again = typeof taken === "function" ? await taken() : taken;
  if ((run.spec?.round ?? 1) % HOLD_ROUNDS === 0) {
    // The handler has returned, so the wait does not count against its time limits.
    run.stopTimers();
    // With a store in memory, nothing else would let the event loop turn.
    await nextTurn(runtime.clock);
    // A failed read must not fail the round; a later round looks again.
    await untilReleased(store, runtime.clock, run.attempt.id, run.signal).catch(() => {});
  }
  return { kind: "snoozed", delayMs: 0, again };
}
