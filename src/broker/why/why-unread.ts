import { counted } from "../../base/text/counted.ts";
import { firstFew } from "../../base/text/first-few.ts";
import type { Store } from "../../store/store.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { isFinal } from "../../task/records/state.ts";
import { readMissed } from "../../task/steps/unread-signals.ts";
import { because, type WhyReason, withDetails, withStep } from "./reason.ts";
import { TASK_STEPS } from "./task-steps.ts";

/**
 * For `why`: names the signals that a task had not read when it ended, and says what becomes of
 * them. Those from `signalOrStart` have `starts` set, and are kept for a later run.
 */
export async function whyUnread(store: Store, task: StoredTask): Promise<WhyReason[]> {
  const { id, state } = task;
  if (!state || !isFinal(state.state)) return [];
  const unread = await readMissed(store, id);
  if (unread.length === 0) return [];
  const names = firstFew([...new Set(unread.map(({ name }) => name))], 5);
  const next = state.state === "failed" ? "a retry" : "the next signalOrStart";
  const text = `It ended with ${counted(unread.length, "unread signal")}: ${names}`;
  const reason = because("signals-unread", text, `etask tasks tree ${id}`);
  if (!unread.some(({ starts }) => starts))
    return [withStep(reason, TASK_STEPS.useSignalOrStart())];
  return [withDetails(reason, [`Unread signals are kept for ${next}, until the task is removed`])];
}
