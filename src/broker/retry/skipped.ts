/**
 * Summarizes the tasks that a retry of many has skipped for their plans, so that a person reads
 * each distinct warning once. The command and the dashboard's page both import this file.
 *
 * Tasks with the same warnings form a `SkippedGroup`. Groups can be added up over several calls,
 * and `summarizeSkipped` turns them into one entry for each warning.
 */

/** Most groups that keep their warnings. Further tasks are only counted. */
const GROUPS_MAX = 100;
/** Most warnings that a summary lists. */
const LISTED_MAX = 20;
const IDS_MAX = 3;

const TIME = /\d{4}-\d\d-\d\d(?:T[\d:.]+(?:Z|[+-]\d\d:\d\d)?)?|(?<!\d)1\d{12}(?!\d)/g;
/** A list of a task and its descendants, once the task's id has been replaced. */
const ID_LIST = /\{id\}(?:\/[^\s,"]+)?(?:, \{id\}(?:\/[^\s,"]+)?)*(?: and \d+ more)?/g;

/** A warning or a caution. */
export interface PlanWarning {
  /** The same for all tasks whose texts differ only by ids and times. */
  readonly key: string;
  /** As the plan of one task words it. */
  readonly text: string;
}

/** Tasks that were skipped for the same warnings. */
export interface SkippedGroup {
  readonly count: number;
  /** The first few. The texts are those of the first one. */
  readonly ids: readonly string[];
  /** With the cautions. Empty for the tasks beyond the first 100 groups. */
  readonly warnings: readonly PlanWarning[];
  /** Their work may be done already, so they can be forced only by id. */
  readonly mayBeDone: boolean;
}

/** A warning, with the number of tasks that have it and the one whose wording it is. */
export interface CountedWarning extends PlanWarning {
  readonly count: number;
  readonly example: string;
}

/** The skipped tasks of one kind. */
export interface Skipped {
  readonly count: number;
  readonly ids: readonly string[];
  /** The most frequent first. */
  readonly warnings: readonly CountedWarning[];
  /** How many of the tasks have a warning that is not listed. */
  readonly unlisted: number;
}

/** The text of a warning about task `id`, without what differs from task to task. */
export function warningKey(id: string, text: string): string {
  // An id such as "a" is also a word of the sentence, so it counts only where ids stand.
  const end = /^[a-z]+$/i.test(id) ? "(?=[/,]| --)" : "(?![a-zA-Z\\d])";
  const escaped = id.replace(/\W/g, "\\$&");
  const ownId = new RegExp(`(?<![a-zA-Z\\d#])${escaped}${end}`, "g");
  return text.replace(ownId, "{id}").replace(ID_LIST, "{id}").replace(TIME, "{time}");
}

/** The group of a single task. */
export function skippedTask(
  id: string,
  plan: { readonly warnings: readonly string[]; readonly cautions?: readonly string[] },
  mayBeDone: boolean,
): SkippedGroup {
  // Any other task can have only the harmless caution about its hook.
  const texts = [...plan.warnings, ...((mayBeDone && plan.cautions) || [])];
  const byKey = new Map(texts.map((text) => [warningKey(id, text), text]));
  const warnings = [...byKey].map(([key, text]) => ({ key, text }));
  return { count: 1, ids: [id], warnings, mayBeDone };
}

/** Adds tasks to the group with their warnings, or to a new one. */
export function addSkipped(groups: readonly SkippedGroup[], added: SkippedGroup): SkippedGroup[] {
  const known = groups.find((group) => isAlike(group, added));
  if (known) {
    const ids = [...known.ids, ...added.ids].slice(0, IDS_MAX);
    return groups.with(groups.indexOf(known), { ...known, count: known.count + added.count, ids });
  }
  const hasRoom = groups.length < GROUPS_MAX || added.warnings.length === 0;
  return hasRoom ? [...groups, added] : addSkipped(groups, { ...added, warnings: [] });
}

function isAlike(one: SkippedGroup, other: SkippedGroup): boolean {
  return (
    one.mayBeDone === other.mayBeDone &&
    one.warnings.length === other.warnings.length &&
    one.warnings.every(({ key }, index) => key === other.warnings[index]?.key)
  );
}

/** How many tasks a retry includes if it accepts the warnings with these keys. */
export function countAccepted(groups: readonly SkippedGroup[], keys: readonly string[]): number {
  return total(groups.filter((group) => !group.mayBeDone && hasOnly(group, keys)));
}

/** Separates the tasks whose warnings can be accepted from those whose work may be done. */
export function summarizeSkipped(
  groups: readonly SkippedGroup[],
): Readonly<Record<"warned" | "mayBeDone", Skipped>> {
  const acceptable = groups.filter(({ mayBeDone }) => !mayBeDone);
  const warned = summarize(acceptable, []);
  const others = groups.filter(({ mayBeDone }) => mayBeDone);
  return { warned, mayBeDone: summarize(others, warned.warnings) };
}

/** Does not repeat the warnings that are `shown` elsewhere. */
function summarize(groups: readonly SkippedGroup[], shown: readonly PlanWarning[]): Skipped {
  const byKey = new Map<string, CountedWarning>();
  for (const { count, ids, warnings } of groups) {
    for (const warning of warnings) {
      const known = byKey.get(warning.key) ?? { ...warning, count: 0, example: ids[0] ?? "" };
      byKey.set(warning.key, { ...known, count: known.count + count });
    }
  }
  for (const { key } of shown) byKey.delete(key);
  const warnings = [...byKey.values()].sort((a, b) => b.count - a.count).slice(0, LISTED_MAX);
  const keys = [...shown, ...warnings].map(({ key }) => key);
  return {
    count: total(groups),
    ids: groups.flatMap(({ ids }) => ids).slice(0, IDS_MAX),
    warnings,
    unlisted: total(groups.filter((group) => !hasOnly(group, keys))),
  };
}

function hasOnly({ warnings }: SkippedGroup, keys: readonly string[]): boolean {
  return warnings.length > 0 && warnings.every(({ key }) => keys.includes(key));
}

function total(groups: readonly SkippedGroup[]): number {
  return groups.reduce((sum, { count }) => sum + count, 0);
}
