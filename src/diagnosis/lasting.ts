/**
 * Reports "lasting" findings: problems with one task that a person must deal with, such as a failed
 * undo or an unknown outcome. Unlike other results of the health checks, they are stored when they
 * occur, so they are reported however old they are, even after the task has been removed.
 */

import { counted } from "../base/text/counted.ts";
import { ageText } from "../base/time/duration.ts";
import { CHANGES } from "../broker/why/changes.ts";
import { causeLine, type ProblemStatement } from "../broker/why/statement.ts";
import { failureText, isOutcomeUnknown } from "../task/failure.ts";
import { findingsIn, type StoredFinding } from "../task/indexes/lasting-findings.ts";
import { findingRange } from "../task/keys/diagnosis-keys.ts";
import { viewOf } from "../task/read/view.ts";
import { advise, type CheckContext, error, type Finding, INTERNAL } from "./finding.ts";
import { nodeOf } from "./gist.ts";

const READS_MAX = 200;
const LISTED_PER_CODE_MAX = 5;

const why = (task: string) => `etask tasks why ${task}` as const;

/**
 * For each code: the end of the headline (`what`), the advice and its command (`remedy`), and the
 * advice if the task no longer exists.
 */
const TEXTS_BY_CODE = {
  "undo-failed": {
    what: "could not be undone",
    advice: ["Fix the cause, then run the remaining undos again", ":"],
    remedy: CHANGES.retryUndos,
    ifRemoved: "Undo its steps yourself",
  },
  "replaced-too-late": {
    what: "did not start, because a replaced task may have done the work",
    advice: ["Check what the replaced task did, and retry the new one only if that is safe", ":"],
    remedy: why,
    ifRemoved: "Check what the replaced task did",
  },
  "outcome-unknown": {
    what: "ended with an unknown outcome",
    advice: ["Check what it did, then retry or resolve it", ":"],
    remedy: why,
    ifRemoved: "Check what it did",
  },
  "hook-failed": {
    what: "could not complete onFailed",
    advice: ["Fix the cause, then run the hook again", ":"],
    remedy: CHANGES.retryHook,
    ifRemoved: "Do the work of the hook yourself",
  },
  "hook-missing": {
    what: "did not run, because no worker has that onFailed",
    advice: ["Deploy the hook again, or do its work yourself and cancel it", ":"],
    remedy: CHANGES.cancelMissingHook,
    ifRemoved: "Do the work of the hook yourself",
  },
} as const;

/** For each code: one finding for each of the newest cases, and one that counts the rest. */
export async function checkLasting(context: CheckContext): Promise<Finding[]> {
  const { entries, more } = await context.store.range(findingRange(), { limit: READS_MAX });
  const found = await findingsIn(context.store, entries);
  return (Object.keys(TEXTS_BY_CODE) as (keyof typeof TEXTS_BY_CODE)[]).flatMap((code) => {
    const withCode = found.filter((each) => each.code === code);
    const newest = withCode.toSorted((a, b) => b.at - a.at).slice(0, LISTED_PER_CODE_MAX);
    const named = newest.map((each) => findingOf(context, each));
    if (withCode.length === named.length) return named;
    const tasks = `${more ? "at least " : ""}${counted(withCode.length - named.length, "more task")}`;
    const advice = advise("", "etask findings list");
    const rest = error(code, `${tasks} ${TEXTS_BY_CODE[code].what}`, advice);
    return [...named, { ...rest, key: code }];
  });
}

function findingOf({ now, see }: CheckContext, found: StoredFinding): Finding {
  const { code, id, name, queue, at, task } = found;
  const { what, ifRemoved } = TEXTS_BY_CODE[code];
  const { advice, remedy } =
    TEXTS_BY_CODE[isOutcomeUnknown(task?.state?.error) ? "outcome-unknown" : code];
  const redacted = task && see(viewOf(task));
  const failure = redacted?.error;
  const node = redacted && nodeOf(redacted);
  const when = `${ageText(now - at)} ago${node === undefined ? "" : ` on node ${node}`}`;
  const detail = (textOf: typeof failureText) =>
    task ? (failure ? `: ${textOf(failure)}` : "") : ", and has been removed since";
  const event = code === "hook-missing" ? "Its workflow stopped waiting for it" : "It failed";
  const statement: ProblemStatement = {
    headline: `task ${id} (${name}) ${what}`,
    cause: `${event} ${when}${detail(causeLine)}`,
    subject: { kind: "task", name: id },
  };
  const help = task
    ? advise(advice, remedy(id))
    : advise([ifRemoved, ", then run:"], CHANGES.dismissFinding(id));
  return {
    ...error(code, statement, help),
    message: `${statement.headline}. ${event} ${when}${detail(failureText)}`,
    key: `${code} ${id} ${at}`,
    since: new Date(at),
    queue,
    dismiss: id,
    [INTERNAL]: { failure: task?.state?.error },
    ...(task && { task: id }),
  };
}
