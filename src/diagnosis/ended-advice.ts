/** The advice about a group of tasks that have failed or expired alike. */
import { type EndedSelection, selectionText } from "../broker/why/fix.ts";
import type { WhyReason } from "../broker/why/reason.ts";
import { isOutcomeUnknown } from "../task/failure.ts";
import type { TaskView } from "../task/read/view.ts";
import type { FailReason } from "../task/records/entry-records.ts";
import { type Advice, advise } from "./finding.ts";

/** The end of one task, as its index has it. */
export interface End {
  readonly name: string;
  readonly at: number;
  readonly queue?: string;
  /** Absent if it has expired. */
  readonly reason: FailReason | undefined;
  readonly isUnknown: boolean;
  /** Some ends were not read. */
  readonly more: boolean;
}

/** Whether a failed task must not run twice, and may have done a part of its work. */
export function mayHaveFinished({ atMostOnce, error, reason }: TaskView): boolean {
  const isTimeout = reason?.endsWith("timeout") || error?.code === "ATTEMPT_TIMEOUT";
  const isCutOff = isTimeout || error?.signal !== undefined;
  return isOutcomeUnknown(error) || Boolean(atMostOnce && isCutOff);
}

/**
 * A command that selects exactly these ends, given oldest first. It retries them only if `why`
 * advises that for the newest. `undefined` if that task's own remedy is all there is to say.
 */
export function endedAdvice(
  ends: readonly End[],
  why: WhyReason,
  hasAtMostOnce: boolean,
): Advice | undefined {
  const [oldest, newest] = [ends[0], ends.at(-1)];
  if (!oldest || !newest || oldest === newest) return undefined;
  const { reason, isUnknown } = newest;
  const filter = selectionOfEnds(ends, oldest, newest);
  const list = `etask tasks failed ${selectionText(filter)}`;
  if (isUnknown)
    return advise(["Retry only those that had no effect", ". Check each of these:"], list);
  // Without a remedy, only the newest task is gone, or has lost its unique key.
  const mayRetry = reason !== "invalid" && (!why.command || why.fix?.action === "retry");
  if (!mayRetry && !reason) return undefined;
  if (!mayRetry)
    return advise(["A plain retry does not help", ". Ask why about each of these:"], list);
  const fix = reason ? "Fix the cause, then" : "Free or add slots, or raise expiresIn. Then";
  const isDangerous = hasAtMostOnce || (why.fix?.action === "retry" && why.fix.dangerous);
  const retry = { action: "retryMany", filter } as const;
  return advise([`${fix} retry them`, ":"], isDangerous ? { ...retry, dangerous: true } : retry);
}

/** Selects exactly these ends. */
function selectionOfEnds(ends: readonly End[], oldest: End, newest: End): EndedSelection {
  const { name, queue, reason, isUnknown } = newest;
  const kind = reason ? { reason } : { state: "expired" as const };
  return {
    name,
    ...(queue && ends.every((end) => end.queue === queue) && { queue }),
    ...(isUnknown ? { error: "OUTCOME_UNKNOWN" } : kind),
    since: new Date(oldest.at).toISOString(),
    ...(!ends.some(({ more }) => more) && { until: new Date(newest.at).toISOString() }),
  };
}
