/**
 * Links findings to their root causes, so that one incident is shown as one problem with
 * consequences.
 *
 * A finding has `traits`, which describe most of its tasks (`traits.ts`). A possible cause lists in
 * `explains` the combinations of traits that it accounts for. For example, "node n1 is down"
 * explains `["node n1", "unreached"]`, so a finding with both traits gets it as `causedBy`.
 */

import type { FindingCode } from "./codes.ts";
import { type Finding, type FindingInternals, INTERNAL, withKeys } from "./finding.ts";
import type { Trait } from "./traits.ts";

type Codes = readonly (FindingCode | undefined)[];

/** Causes come before their effects in this list. `undefined` stands for all other codes. */
const CAUSE_ORDER: Codes = [
  ...(["store-read-only", "postgres-locked", "postgres-replica-silent"] as const),
  ...(["etcd-alarm", "disk-full", "store-full"] as const),
  ...(["worker-silent", "worker-blocked", "no-worker"] as const),
  ...(["workers-missing", "worker-lost", "beat-missing", "beat-silent", "beat-clock"] as const),
  ...(["nodes-down", "node-not-back", "agent-restarting", "key-holds-slots"] as const),
  ...(["certificate-expired", "agents-unreachable", "nodes-drained", "key-missing"] as const),
  ...(["failures-on-release", "failures-on-worker", "failures-on-node"] as const),
  "running-too-long",
  undefined,
  ...(["retry-later", "limit", "failed", "expired", "task-late", "cannot-resume"] as const),
  ...(["schedule-skips", "schedule-behind"] as const),
];

const EFFECTS_OF_NO_WRITES: readonly FindingCode[] = [
  ...(["beat-silent", "beat-missing", "no-beat", "due", "schedule-late", "next"] as const),
  ...(["workers-missing", "no-worker", "worker-blocked", "worker-gone", "worker-lost"] as const),
  ...(["places-taken", "queue-limit", "limit", "running-too-long", "task-late"] as const),
  ...(["request-stuck", "schedule-skips", "schedule-behind", "expired", "store-slow"] as const),
  ...(["store-full", "store-filling", "store-unavailable", "etcd-near-quota"] as const),
  "etcd-alarm",
  "no-space",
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

/** Without a Beat, no task (`code …`) or schedule (`due`) starts when it is due. */
export const EFFECTS_OF_NO_BEAT: readonly Trait[][] = [["code no-beat"], ["code due"], ["due"]];

/** What a finding explains by its code alone. */
const EXPLAINED_BY_CODE: Partial<Record<FindingCode, FindingInternals["explains"]>> = {
  "disk-full": [["error code ENOSPC", "no node"]],
  "store-full": [["code no-space"]],
  "workers-missing": [["code beat-missing"], ["code worker-gone"]],
  "worker-lost": [["end worker-lost"]],
  "beat-missing": EFFECTS_OF_NO_BEAT,
  "beat-silent": EFFECTS_OF_NO_BEAT,
};

/** Marks a finding that says why the store accepts no writes. */
export const NO_WRITES: FindingInternals = {
  explains: EFFECTS_OF_NO_WRITES.map((code) => [`code ${code}`]),
  stopsWrites: true,
};

/**
 * Sets each finding's `causedBy`, and removes advice that would do harm while the cause lasts.
 * Findings are visited causes first. Each takes the root cause of the first earlier finding that
 * explains it, or else is a root itself.
 */
export function withCauses(unlinked: readonly Finding[]): Finding[] {
  const findings = withKeys(unlinked);
  const rankOf = ({ code }: Finding) =>
    CAUSE_ORDER.indexOf(CAUSE_ORDER.includes(code) ? code : undefined);
  const ordered = findings
    .filter(({ level }) => level !== "ok")
    .sort((a, b) => rankOf(a) - rankOf(b) || (`${a.key}` < `${b.key}` ? -1 : 1));
  const roots = new Map<Finding, Finding>();
  for (const finding of ordered) roots.set(finding, findRoot(finding, roots));
  return findings.map((finding) => linkedToRoot(finding, roots.get(finding) ?? finding));
}

/** `roots` maps each finding that was visited earlier to its root cause. */
function findRoot(finding: Finding, roots: ReadonlyMap<Finding, Finding>): Finding {
  const traits = new Set([`code ${finding.code}`, ...(finding[INTERNAL]?.traits ?? [])]);
  const hasAllTraits = (list: readonly Trait[]) => list.every((trait) => traits.has(trait));
  for (const [earlier, root] of roots) {
    const { explains = [], explainsIfRoot = [] } = earlier[INTERNAL] ?? {};
    const byCode = (earlier.code && EXPLAINED_BY_CODE[earlier.code]) ?? [];
    if (explains.some(hasAllTraits) || byCode.some(hasAllTraits)) return root;
    if (earlier === root && explainsIfRoot.some(hasAllTraits)) return root;
  }
  return finding;
}

function linkedToRoot(finding: Finding, root: Finding): Finding {
  const causedBy = root.key;
  if (causedBy === undefined || causedBy === finding.key) return finding;
  const { advice: _words, hint: _hint, caution: _caution, ...withoutWords } = finding;
  const {
    command: _command,
    commandTemplate: _template,
    fix: _fix,
    ...withoutAdvice
  } = withoutWords;
  if (root[INTERNAL]?.stopsWrites) {
    const headline = finding[INTERNAL]?.headlineIfNoWrites;
    return { ...withoutAdvice, causedBy, ...(headline && { headline, message: headline }) };
  }
  return { ...(MISLEADING_IF_CAUSED.includes(finding.code) ? withoutAdvice : finding), causedBy };
}
