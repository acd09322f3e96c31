/** Groups of tasks that may become a finding; see `tasks.ts`. */
import type { HeldTasks, WhyReason } from "../broker/why/reason.ts";
import { RULES } from "../broker/why/rules.ts";
import { reasonsOf } from "../broker/why/why.ts";
import { withRetryAdvice } from "../broker/why/why-retry.ts";
import { readTask } from "../task/read/task-reader.ts";
import type { TaskView } from "../task/read/view.ts";
import type { Advice, Incident, Scene } from "./finding.ts";

/** Most groups of one source that are examined. */
export const GROUPS_MAX = 200;

/** Tasks with the same reason. */
export interface Group extends Omit<HeldTasks, "waitFor" | "idle" | "since"> {
  /** What tells them from others that wait for the same. */
  readonly subject: string;
  /** See `FindingFacts.formerKey`. */
  readonly formerSubject?: string;
  /** Absent if it is not recorded. */
  readonly since?: Date;
  /** Replaces the words of the rule. */
  readonly waitFor?: string;
  readonly advice?: Advice | undefined;
  readonly incident?: Incident;
  readonly idle?: boolean;
  readonly isError?: boolean;
  /** Their queue has a concurrency limit. */
  readonly isQueueLimited?: boolean;
  /** Those of what holds them up. */
  readonly traits?: readonly string[];
  /** Replaces the words of the rule in the message alone, because it depends on the reader. */
  readonly shownWait?: string;
  /** Some of the tasks, if they have errors. */
  readonly failing?: readonly TaskView[] | undefined;
}

/** Gives a group its first task's reason that belongs to `check`. Empty if there is none now. */
export async function withReason(
  { store, now, see }: Scene,
  check: string,
  group: Omit<Group, "reason">,
  ifRemoved?: WhyReason,
): Promise<Group[]> {
  const task = await readTask(store, group.first);
  const unchecked = task ? await reasonsOf(store, now, task, see) : [];
  // The command of a finding is not the retry of this one task.
  const reasons = task && (await withRetryAdvice(store, now, task, unchecked, { usage: false }));
  const fits = ({ code, stalled }: WhyReason) => stalled || RULES[code]?.check === check;
  const reason = reasons ? reasons.find(fits) : ifRemoved;
  return reason ? [{ ...group, reason }] : [];
}
