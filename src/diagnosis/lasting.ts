/**
 * Reports "lasting" findings: problems with one task that a person must deal with, such as a failed
 * undo or an unknown outcome. Unlike other results of the health checks, they are stored when they
 * occur, so they are reported however old they are, even after the task has been removed.
 */

import { counted } from "../base/text/counted.ts";
import { ageText } from "../base/time/duration.ts";
import { runsHookAgain } from "../broker/retry/cautions.ts";
import { CHANGES } from "../broker/why/changes.ts";
import { causeLine, errorText, type ProblemStatement } from "../broker/why/statement.ts";
import { TASK_STEPS } from "../broker/why/task-steps.ts";
import { insideSteps, isOutcomeUnknown, type TaskFailure } from "../task/failure.ts";
import { findingsIn, type StoredFinding } from "../task/indexes/lasting-findings.ts";
import { findingRange } from "../task/keys/diagnosis-keys.ts";
import { taskNameOfHook } from "../task/keys/hook-names.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { viewOf } from "../task/read/view.ts";
import { advise, type CheckContext, error, type Finding, INTERNAL } from "./finding.ts";
import { nodeOf } from "./gist.ts";
import { failureTraits } from "./traits.ts";

const READS_MAX = 200;
const LISTED_PER_CODE_MAX = 5;

const why = (task: string) => `etask tasks why ${task}` as const;

/**
 * For each code: the end of the headline (`what`), the next step and its command (`remedy`), and
 * the work that remains if the task no longer exists.
 */
const TEXTS_BY_CODE = {
  "undo-failed": {
    what: "could not be undone",
    step: (task: StoredTask) => TASK_STEPS.retryUndos(runsHookAgain(task)),
    remedy: CHANGES.retryUndos,
    ifRemoved: "Undo its steps yourself",
  },
  "replaced-too-late": {
    what: "did not start, because a replaced task may have done the work",
    step: TASK_STEPS.checkReplaced,
    remedy: why,
    ifRemoved: "Check what the replaced task did",
  },
  "outcome-unknown": {
    what: "ended with an unknown outcome",
    step: () => TASK_STEPS.checkOutcome("it"),
    remedy: why,
    ifRemoved: "Check what it did",
  },
  "hook-failed": {
    what: "could not complete onFailed",
    step: TASK_STEPS.retryHook,
    remedy: CHANGES.retryHook,
    ifRemoved: "Do the work of the hook yourself",
  },
  "hook-missing": {
    what: "did not run, because no worker has that onFailed",
    step: TASK_STEPS.replaceHook,
    remedy: why,
    ifRemoved: "Do the work of the hook yourself",
  },
} as const;

type LastingCode = keyof typeof TEXTS_BY_CODE;

/** For each code: one finding for each of the newest cases, and one that counts the rest. */
export async function checkLasting(context: CheckContext): Promise<Finding[]> {
  const { entries, more } = await context.store.range(findingRange(), { limit: READS_MAX });
  const found = await findingsIn(context.store, entries);
  return (Object.keys(TEXTS_BY_CODE) as LastingCode[]).flatMap((code) => {
    const withCode = found.filter((each) => each.code === code);
    const newestFirst = withCode.toSorted((a, b) => b.at - a.at);
    const findings = newestFirst.map((each) => findingOf(context, each));
    const others = findings.slice(LISTED_PER_CODE_MAX);
    if (others.length === 0) return findings;
    return [...findings.slice(0, LISTED_PER_CODE_MAX), summaryOf(code, others, more)];
  });
}

/** Counts the findings that are not listed, with the cause and traits that all of them share. */
function summaryOf(code: LastingCode, others: readonly Finding[], more: boolean): Finding {
  const tasks = `${more ? "at least " : ""}${counted(others.length, "more task")}`;
  const [cause, ...otherCauses] = new Set(others.map((each) => each.cause));
  const statement: ProblemStatement = {
    headline: `${tasks} ${TEXTS_BY_CODE[code].what}`,
    ...(cause && otherCauses.length === 0 && { cause }),
    subject: { kind: "task", count: others.length },
  };
  const traits = others
    .map((each) => each[INTERNAL]?.traits ?? [])
    .reduce((shared, own) => shared.filter((trait) => own.includes(trait)));
  const finding = error(code, statement, advise(undefined, "etask findings list"));
  return { ...finding, key: code, [INTERNAL]: { traits } };
}

function findingOf({ now, see }: CheckContext, found: StoredFinding): Finding {
  const { code, id, name, queue, at, task } = found;
  const { what, ifRemoved } = TEXTS_BY_CODE[code];
  const { step, remedy } =
    TEXTS_BY_CODE[isOutcomeUnknown(task?.state?.error) ? "outcome-unknown" : code];
  const view = task && viewOf(task);
  const redacted = view && see(view);
  const failure = redacted?.error;
  const node = redacted && nodeOf(redacted);
  const when = `${ageText(now - at)} ago${node === undefined ? "" : ` on node ${node}`}`;
  const event = code === "hook-missing" ? "Its workflow stopped waiting for it" : "It failed";
  const end = `${event} ${when}${task ? "" : ", and has been removed since"}`;
  const statement: ProblemStatement = {
    headline: `task ${id} (${name}) ${what}`,
    ...(failure && { cause: causeLine(failure) }),
    // The error of a failed undo names its steps.
    details: failure?.code === "UNDO_FAILED" ? [end, errorText(failure)] : [end],
    subject: { kind: "task", name: id },
  };
  const help = task
    ? advise(step(task), remedy(id))
    : advise(TASK_STEPS.finishByHand(ifRemoved), "etask findings list");
  // A hook is part of its task's code, so it counts as that type.
  const type = taskNameOfHook(name) ?? name;
  const traits = view
    ? failureTraits([{ ...view, name: type, error: insideUndo(view.error) }])
    : [];
  return {
    ...error(code, statement, help),
    message: `${statement.headline}. ${end}${failure ? `: ${errorText(failure)}` : ""}`,
    key: `${code} ${id} ${at}`,
    since: new Date(at),
    queue,
    dismiss: id,
    [INTERNAL]: { failure: task?.state?.error, traits, types: [name] },
    ...(task && { task: id }),
  };
}

/** The error that an undo has thrown; any other error as it is. */
function insideUndo(failure: TaskFailure | undefined): TaskFailure | undefined {
  if (failure?.code !== "UNDO_FAILED" || !failure.cause) return failure;
  return insideUndo(insideSteps(failure.cause));
}
