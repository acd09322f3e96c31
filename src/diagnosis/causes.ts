/**
 * Links findings to their root causes, so that one incident is shown as one problem with
 * consequences. A finding is one result of the health checks behind `etask doctor`, the dashboard
 * and alerts.
 *
 * A finding has `traits`: strings that describe most of its tasks, such as `node n1`. A possible
 * cause lists in `explains` the combinations of traits that it accounts for. For example, "node n1
 * is down" explains `["node n1", "unreached"]`, so a finding with both traits gets it as
 * `causedBy`. Both lists are kept under the finding's `[FACTS]`.
 *
 * Failures that a person must check, because their outcome is unknown, have no traits and so stay
 * separate.
 */

import { groupBy } from "../base/collections/group-by.ts";
import { digestOf } from "../base/values/digest.ts";
import { CHANGES } from "../broker/why/changes.ts";
import { failureSummary, isOutcomeUnknown, type TaskFailure } from "../task/failure.ts";
import type { TaskView } from "../task/read/view.ts";
import type { FindingCode } from "./codes.ts";
import { advise, FACTS, type Finding, type FindingFacts, withKeys } from "./finding.ts";
import { codesOf, gistOf, isUnreached, nodeOf } from "./gist.ts";

type Codes = readonly (FindingCode | undefined)[];

/** Causes come before their effects in this list. `undefined` stands for all other codes. */
const CAUSE_ORDER: Codes = [
  ...(["store-read-only", "postgres-locked", "postgres-replica-silent"] as const),
  ...(["etcd-alarm", "disk-full", "worker-silent", "worker-blocked", "no-worker"] as const),
  ...(["workers-missing", "worker-lost", "beat-missing", "beat-silent", "beat-clock"] as const),
  ...(["nodes-down", "node-not-back", "agent-restarting", "key-holds-slots"] as const),
  ...(["certificate-expired", "agents-unreachable", "nodes-drained", "key-missing"] as const),
  ...(["failures-on-release", "failures-on-worker", "failures-on-node"] as const),
  "running-too-long",
  undefined,
  ...(["retry-later", "limit", "failed", "expired", "task-late", "cannot-resume"] as const),
  ...(["schedule-skips", "schedule-behind"] as const),
];

const EFFECTS_OF_NO_WRITES: Codes = [
  ...(["beat-silent", "beat-missing", "no-beat", "due", "schedule-late", "next"] as const),
  ...(["workers-missing", "no-worker", "worker-blocked", "worker-gone", "worker-lost"] as const),
  ...(["places-taken", "queue-limit", "limit", "running-too-long", "task-late"] as const),
  ...(["request-stuck", "schedule-skips", "schedule-behind", "expired", "store-slow"] as const),
  ...(["store-full", "store-filling", "store-unavailable", "etcd-near-quota"] as const),
  "etcd-alarm",
  "worker-silent",
];

/**
 * Findings whose advice is dropped if they have a cause. It would cancel work, restart a process or
 * raise a limit, none of which fixes that cause.
 */
const MISLEADING_IF_CAUSED: Codes = [
  ...(["beat-silent", "due", "limit", "places-taken", "running-too-long", "task-late"] as const),
  ...(["schedule-skips", "schedule-behind"] as const),
];

/** The traits that a missing Beat explains: nothing that is due gets started. */
export const UNTIMED: readonly string[][] = [["code no-beat"], ["code due"], ["due"]];

/** What a finding explains by its code alone. */
const EXPLAINS: Partial<Record<FindingCode, FindingFacts["explains"]>> = {
  "disk-full": [["error code ENOSPC", "no node"]],
  "workers-missing": [["code beat-missing"], ["code worker-gone"]],
  "worker-lost": [["end worker-lost"]],
  "beat-missing": UNTIMED,
  "beat-silent": UNTIMED,
};

/** The facts of a finding that says why the store accepts no writes. */
export const NO_WRITES: FindingFacts = {
  explains: EFFECTS_OF_NO_WRITES.map((code) => [`code ${code}`]),
  stopsWrites: true,
};

/**
 * Sets each finding's `causedBy`, and removes advice that would do harm while the cause lasts.
 * Findings are visited causes first. Each takes the root cause of the first earlier finding that
 * explains it, or else is a root itself.
 */
export function withCauses(given: readonly Finding[]): Finding[] {
  const findings = withKeys(given);
  const rankOf = ({ code }: Finding) =>
    CAUSE_ORDER.indexOf(CAUSE_ORDER.includes(code) ? code : undefined);
  const ordered = findings
    .filter(({ level }) => level !== "ok")
    .sort((a, b) => rankOf(a) - rankOf(b) || (`${a.key}` < `${b.key}` ? -1 : 1));
  const roots = new Map<Finding, Finding>();
  for (const finding of ordered) {
    const traits = new Set([`code ${finding.code}`, ...(finding[FACTS]?.traits ?? [])]);
    const hasAllTraits = (all: readonly string[]) => all.every((trait) => traits.has(trait));
    const [, root = finding] =
      [...roots].find(([earlier, earlierRoot]) => {
        const { explains = [], resembles = [] } = earlier[FACTS] ?? {};
        const all = [...explains, ...((earlier.code && EXPLAINS[earlier.code]) ?? [])];
        return all.some(hasAllTraits) || (earlier === earlierRoot && resembles.some(hasAllTraits));
      }) ?? [];
    roots.set(finding, root);
  }
  return findings.map((finding) => {
    const root = roots.get(finding);
    if (!root) return finding;
    const { advice: _words, hint: _hint, command: _command, fix: _fix, ...withoutAdvice } = finding;
    if (root.key === undefined || root.key === finding.key) return finding;
    const link = { causedBy: root.key };
    if (root[FACTS]?.stopsWrites) {
      const headline = finding[FACTS]?.ifUnwritten;
      return { ...withoutAdvice, ...link, ...(headline && { headline, message: headline }) };
    }
    // More slots would not have helped, but the tasks still need their retry.
    const { code, fix } = finding;
    if (code === "expired" && fix?.action === "retryMany") {
      const retry = advise(["Fix the cause, then retry", ":"], CHANGES.retryIncident(fix.filter));
      return { ...withoutAdvice, ...link, ...retry };
    }
    return { ...(MISLEADING_IF_CAUSED.includes(finding.code) ? withoutAdvice : finding), ...link };
  });
}

/** The trait of an error. It is the same for a task's full error and its attempts' summaries. */
export function errorTrait(error: TaskFailure): string {
  return `error ${gistOf(failureSummary(error))}`;
}

/** The traits of a task's type, queue, state and worker. */
export function locationTraits({ name, queue, state, worker }: TaskView): string[] {
  return [`type ${name}`, `queue ${queue}`, `state ${state}`, `worker ${worker}`];
}

/** What more than half of these tasks share about their last failures. */
export function failureTraits(tasks: readonly TaskView[]): string[] {
  const all = groupBy(tasks.flatMap(traitsOfFailure), (trait) => trait);
  return [...all].flatMap(([trait, { length }]) => (2 * length > tasks.length ? trait : []));
}

function traitsOfFailure(task: TaskView): string[] {
  const { error, name, reason, tags } = task;
  if (!error || isOutcomeUnknown(error)) return [];
  const { worker = task.worker, release } = task.attempts.findLast((each) => each.error) ?? {};
  const node = nodeOf(task);
  const traits = [
    "failing",
    `type ${name}`,
    `worker ${worker}`,
    `release ${release}`,
    `end ${reason}`,
    errorTrait(error),
    ...codesOf(error).map((code) => `error code ${code}`),
    node ? `node ${node}` : "no node",
    isUnreached(error) && "unreached",
    ...tags.map((tag) => `tag ${digestOf(tag)}`),
  ];
  return [...new Set(traits)].filter((trait) => typeof trait === "string");
}

/** The combinations of traits that the absence of these nodes explains. */
export function nodesAway(names: readonly string[]): string[][] {
  return names.flatMap((name) => [[`node ${name}`, "unreached"], [`waits for node ${name}`]]);
}
