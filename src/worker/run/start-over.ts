import type { LoopWorld } from "../../base/loop.ts";
import type { Outcome } from "../../broker/moves/finish.ts";
import type { Again } from "../../task/define/outcome.ts";
import { takeInput } from "../../task/define/taken-input.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import type { SpecRecord } from "../../task/records/records.ts";

const PAUSE_MS_MAX = 128;

/** The outcome when a handler returns `again`. @throws like `delay` for a bad input. */
export async function startOver(
  task: RegisteredTask,
  { round = 1 }: SpecRecord,
  { input }: Again,
  { world, resultBytesMax }: { readonly world: LoopWorld; readonly resultBytesMax: number },
): Promise<Outcome> {
  const taken = takeInput(task, input, resultBytesMax);
  const again = typeof taken === "function" ? await taken() : taken;
  // A cancel or a signal applies only if the task is as its sender read it, which a quick loop
  // never is. So every 16th round pauses for 2 ms, every 32nd for 4 ms, and so on for slow senders.
  if (round % 16 === 0) await world.clock.sleep(Math.min((round & -round) / 8, PAUSE_MS_MAX));
  return { kind: "snoozed", delayMs: 0, again };
}
