/**
 * The options and the report of `app.erase`, which removes everything that has a tag. Whatever
 * could not be removed is "left". The report lists it with a reason, and with advice from this
 * file.
 */

import type { Duration } from "../../base/time/duration.ts";

/** What to erase. */
export interface EraseOptions {
  readonly tag: string;
  /** How long to wait for cancelled tasks and their undos to end, up to a day. Default 1 min. */
  readonly timeout?: Duration | undefined;
  /** Only reports what would be removed and left, as far as that is known now. Default false. */
  readonly dryRun?: boolean | undefined;
  /** Ends the call early with its reason; what was removed stays removed. */
  readonly signal?: AbortSignal | undefined;
}

/** Why something was not erased. */
export type LeftReason =
  | "running"
  | "key-missing"
  | "caller"
  | "undo-failed"
  | "outcome-unknown"
  | "finding"
  | "enqueued-by-undo"
  | "new-arrival"
  | "declared"
  | "other-workflow"
  | "tags-unknown"
  | "unreadable";

/** A task or schedule that has the tag, or may have it. A waiting request counts as its task. */
export interface LeftItem {
  readonly kind: "task" | "schedule";
  /** The id of the task, or the name of the schedule. */
  readonly id: string;
  readonly reason: LeftReason;
  /** The reason in words, and what to do. */
  readonly text: string;
  /** The command with which the text ends; absent if there is none. */
  readonly command?: string;
}

/** The result of `app.erase`. */
export interface EraseReport {
  /** Whether no task, request or schedule has the tag. In a dry run: whether none has it now. */
  readonly complete: boolean;
  /** Number of top-level tasks that this call has removed, or that a dry run would. */
  readonly removed: number;
  /** The same for schedules. */
  readonly removedSchedules: number;
  /** The first 1,000 of what is left. */
  readonly left: readonly LeftItem[];
  readonly leftCount: number;
  /**
   * Statements that blank the results of the removed tasks' transactional steps. Run them in each
   * database of those steps. A later call does not repeat them. Empty if a dry run expects some.
   */
  readonly sql?: readonly string[];
  /**
   * Until when the store's history holds copies, provided that a Beat with this app's options runs.
   * `undefined` if etask does not compact this store.
   */
  readonly historyUntil: Date | undefined;
}

/** A text that says what to do, and optionally a command with which the text ends. */
export type LeftAdvice = readonly [words: string, command?: string];

const ADVICE: Readonly<Record<LeftReason, (id: string) => LeftAdvice>> = {
  running: (id) => [
    "It, a step or an undo has not ended. Erase again later, or ask:",
    `etask tasks why ${id}`,
  ],
  "key-missing": (id) => [
    "Its undos wait for a key. Restore the key. Or give up all its remaining undos, also those " +
      "of steps with other tags. With --no-undo it ends as cancelled; to let it fail instead:",
    `etask tasks cancel ${id} --grace 0`,
  ],
  caller: () => [
    "It has called erase. Erase again from elsewhere, or wait for the end of its retention.",
  ],
  "undo-failed": (id) => [
    "An undo has failed. Retry the task that has it. Or undo the step yourself and remove this " +
      "task, which gives up all its remaining undos. To see them:",
    `etask tasks tree ${id}`,
  ],
  "outcome-unknown": (id) => [
    "It or a step was interrupted. Check what it did, then remove it with all its steps. See:",
    `etask tasks why ${id}`,
  ],
  finding: (id) => [
    "It is gone, but its failure needs a person. Check it, then run:",
    `etask findings dismiss ${id}`,
  ],
  "enqueued-by-undo": () => [
    "An undo has enqueued it. Erase again once it has succeeded. If it fails, retry it: removing " +
      "it leaves that undo incomplete.",
  ],
  "new-arrival": () => [
    "It was created during the erasure. Stop what creates it, and erase again.",
  ],
  declared: () => ["An app declares it, and would create it again. Remove it from the code."],
  "other-workflow": () => [
    "It is a step of a workflow without the tag. Wait until that has ended.",
  ],
  "tags-unknown": () => [
    "It was stored without the tags of its definition, and this app cannot compute them. Erase " +
      "again from an app with that definition and its codec; give the command --app FILE. If no " +
      "app can, check its input, and remove it.",
  ],
  unreadable: () => ["It is damaged, or was written by a newer etask. Run:", "etask doctor"],
};

/** For a workflow that is left as `running`: its undos may never finish. */
export function runningWorkflowAdvice(id: string): LeftAdvice {
  return [
    "It, a step or an undo has not ended. Erase again later. If an undo cannot run, " +
      `"etask tasks cancel ${id} --no-undo" gives up all its remaining undos, also those of ` +
      "steps with other tags. First ask:",
    `etask tasks why ${id}`,
  ];
}

/** Builds the report's entry for a task or schedule. The advice defaults to that of the reason. */
export function leftItem(
  kind: LeftItem["kind"],
  id: string,
  reason: LeftReason,
  [words, command]: LeftAdvice = ADVICE[reason](id),
): LeftItem {
  const advice = command ? { text: `${words} ${command}`, command } : { text: words };
  return { kind, id, reason, ...advice };
}
