import { isEtaskError } from "../../base/errors.ts";
import type { ReplayDivergedError } from "../../task/define/replay.ts";
import { failureOf } from "../../task/failure.ts";

/** What a deploy would do to one workflow; see `ReplayGroup`. */
export interface ReplayProblem {
  readonly problem: "diverges" | "throws" | "unknown-task" | "hangs" | "unreadable";
  readonly effect: "pause" | "continue" | "fail" | "wait";
  readonly message: string;
  readonly requested?: string;
  readonly recorded?: string;
}

/** The problem of a replay that has ended with an error. */
export function problemOf(error: unknown, effect: "pause" | "fail"): ReplayProblem {
  const { name, message } = failureOf(error);
  if (!isEtaskError(error) || error.code !== "REPLAY_DIVERGED") {
    return { problem: "throws", effect, message: `${name}: ${message}` };
  }
  const { requested, recorded } = error as ReplayDivergedError;
  const steps = requested === undefined ? { recorded } : { requested, recorded };
  return { problem: "diverges", effect, message, ...steps };
}

/** The problem of a workflow whose type the app cannot run. */
export function missingHandler(name: string): ReplayProblem {
  const message =
    `The app has no handler for ${name}. Keep it in createApp({ tasks }) until these workflows ` +
    "have ended. If another app runs them, select this app's workflows by name or queue.";
  return { problem: "unknown-task", effect: "wait", message };
}

/** The problem of a workflow whose type has become isolated. */
export function isolated(name: string): ReplayProblem {
  const message = `Task ${name} is isolated, so it cannot use steps. Remove its isolate option.`;
  return { problem: "throws", effect: "fail", message };
}

/** The problem of a handler that has stopped within its history. */
export function hangs(timeoutMs: number): ReplayProblem {
  const message =
    `The handler did not get to its next step within ${timeoutMs} ms. Check what it awaits ` +
    "outside of steps, or raise the timeout of the replay.";
  return { problem: "hangs", effect: "wait", message };
}
