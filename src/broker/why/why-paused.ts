import { ageText } from "../../base/time/duration.ts";
import { failureText } from "../../task/failure.ts";
import type { TaskView } from "../../task/read/view.ts";
import { because, type WhyReason } from "./reason.ts";

/** Whether a paused task waits for its key. */
export function pausedForKey({ error }: TaskView): boolean {
  return error?.code === "DECODE_FAILED";
}

/** Why a task waits for a fix of its code, or for its key. Texts of users come from `seen`. */
export function whyPaused(task: TaskView, { error }: TaskView, now: number): WhyReason {
  const { id, dueAt, worker } = task;
  const leftMs = (dueAt?.getTime() ?? now) - now;
  const next = leftMs > 0 ? `in ${ageText(leftMs)}` : "due";
  const retry = `etask tasks get ${id}` as const;
  if (pausedForKey(task)) {
    const cause = error?.message ? ` ${error.message.replace(/\.?$/, ".")}` : "";
    const text = `It was last tried by worker ${worker}, and waits for a key.${cause} The next try is ${next}`;
    return because("key-missing", text, retry);
  }
  if (error?.code === "REPLAY_DIVERGED") {
    const text =
      `It is paused, because its replay has left its history. The next replay is ${next}. ` +
      error.message.replace(/\.$/, "");
    return because("replay-failed", text, retry);
  }
  const text =
    "It is paused, because a replay threw at a point that the workflow had already passed" +
    `${error ? `: ${failureText(error)}` : ""}. Roll back or fix the deploy. The next replay is ` +
    next;
  return because("replay-failed", text, retry);
}
