/** Chooses the list of tasks to which a card of the overview links. */

import type { TaskTab } from "../../client/contract.ts";
import type { ConcernList } from "../../client/overview-answer.ts";
import type { FindingCode } from "../../diagnosis/codes.ts";
import { type Finding, INTERNAL } from "../../diagnosis/finding.ts";

/** The tab that lists the tasks of a check's findings. */
const TAB_OF_CHECK: Readonly<Record<string, TaskTab>> = {
  queues: "waiting",
  kinds: "waiting",
  limits: "waiting",
  running: "running",
  retries: "scheduled",
  beat: "scheduled",
};

/** Overrides {@link TAB_OF_CHECK}. These findings are about tasks even if they name none. */
const TAB_OF_CODE: Partial<Record<FindingCode, TaskTab>> = {
  failed: "failed",
  "outcome-unknown": "failed",
  "undo-failed": "failed",
  "hook-failed": "failed",
  "replaced-too-late": "failed",
  "cannot-resume": "recent",
  "running-too-long": "running",
  "snoozing-too-long": "scheduled",
};

/** The narrowest list that has all tasks of a finding; `undefined` if no list has them. */
export function listOf(finding: Finding): ConcernList | undefined {
  const { code, check, subject, task, reason, [INTERNAL]: { types = [], incident } = {} } = finding;
  if (code === "failures-not-kept") return undefined;
  const tabOfCode = code && TAB_OF_CODE[code];
  const isAboutTasks = task !== undefined || subject?.kind === "task" || subject?.kind === "type";
  if (!isAboutTasks && !tabOfCode) return undefined;
  const namedType = subject?.kind === "type" ? subject.name : undefined;
  const name = types.length === 1 ? types[0] : namedType;
  if (code === "expired") return { tab: "recent", state: "expired", name };
  // A workflow that is held up by one of its steps is not in the tab of that step.
  const tab = tabOfCode ?? (reason?.stalled ? undefined : TAB_OF_CHECK[check]) ?? "recent";
  // For that reason, the error can be the cause of another, which a list cannot select by.
  const error = incident?.filter.reason === "no-retry" ? undefined : incident?.filter.error;
  return { tab, name, error };
}
