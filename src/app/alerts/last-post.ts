/**
 * Double-checks an alert before it is posted as resolved, and writes the text of that last post.
 *
 * An alert is resolved when its finding has been absent for a while. But a finding can vanish while
 * its problem lasts, as when a sample of tasks misses it. So the store is searched for the tasks
 * that the alert was about. If one still has the problem, the alert stays open. Otherwise the last
 * post says which tasks are left failed, paused or waiting.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { shortened } from "../../base/text/printable.ts";
import { readAftermath } from "../../diagnosis/aftermath.ts";
import type { CheckContext, Finding, Incident } from "../../diagnosis/finding.ts";
import { type Leftover, LeftoverSearch } from "../../diagnosis/leftovers.ts";
import {
  type AlertLedger,
  boundedTexts,
  byAlertId,
  isOpen,
  type LedgerEntry,
  type Texts,
  unpostedIn,
} from "./ledger.ts";

/** Limits the first sentence of a last post, to leave space for the sentences that follow it. */
const HEADLINE_LENGTH_MAX = 200;
const NOTHING_LEFT = "No such task is left waiting, paused or failed";
const OTHER_OPEN = "Another alert about such tasks is still open";

/**
 * Returns `ledger` with each newly resolved alert either reopened, or given the text of its last
 * post. `previous` is the ledger of the round before.
 */
export async function withLastPosts(
  context: CheckContext,
  ledger: AlertLedger,
  previous: AlertLedger,
): Promise<AlertLedger> {
  const search = new LeftoverSearch(context);
  const unposted = new Set(unpostedIn(ledger));
  /** The alert with the texts of its last post; `undefined` if its incident still goes on. */
  const withLastPost = async (alert: LedgerEntry) => {
    const texts = alert.incident
      ? await incidentTexts(context, search, alert.incident)
      : await affectedTexts(search, alert, ledger);
    return texts && { ...alert, ...boundedTexts(texts) };
  };
  const alerts = await mapConcurrent(ledger.alerts, async (alert) => {
    if (alert.status !== "resolved") return alert;
    const { id, code, affected } = alert;
    const earlier = previous.alerts.find((each) => each.id === id) ?? alert;
    // An alert that was resolved earlier gets a fresh text only if it is about to be posted.
    if (earlier.status === "resolved")
      return unposted.has(alert) ? ((await withLastPost(alert)) ?? alert) : alert;

    const reopened = { ...earlier, gone: 0 };
    const isThisAlert = (finding: Finding) => byAlertId(previous, [finding]).has(id);
    const taskWithProblem =
      affected && (await search.findStillAffected(code, affected, isThisAlert));
    if (taskWithProblem) return { ...reopened, affected: { ...affected, task: taskWithProblem } };
    return (await withLastPost(alert)) ?? reopened;
  });
  return { ...ledger, alerts };
}

/** The last post about tasks that failed or expired alike; `undefined` if that still happens. */
async function incidentTexts(
  { store, now }: CheckContext,
  search: LeftoverSearch,
  incident: Incident,
) {
  const texts = await readAftermath(store, now, incident);
  if (!texts) return undefined;
  const { name, since, state = "failed" } = incident.filter;
  const groups = await search.listLeftovers({ types: [name], since });
  // There is advice only while tasks of the incident remain, and `texts` counts those already.
  // If none remain, the tasks in the same state have ended for another reason.
  const hasOwnTasks = texts.advice !== "";
  const otherGroups = groups.flatMap((group) => {
    if (group.kind !== state) return group;
    return hasOwnTasks ? [] : { ...group, text: `Apart from these: ${group.text}` };
  });
  return withLeftovers(texts, otherGroups);
}

/** The last post of any other alert. `affected` describes its tasks, if it is about tasks. */
async function affectedTexts(
  search: LeftoverSearch,
  { affected, message }: LedgerEntry,
  { alerts }: AlertLedger,
): Promise<Texts> {
  if (!affected) return { message, advice: "" };
  const [first = ""] = message.split(". ");
  const headline = shortened(first.replace(/\.$/, ""), HEADLINE_LENGTH_MAX);
  const groups = await search.listLeftovers(affected);
  if (groups.length > 0) return withLeftovers({ message: headline, advice: "" }, groups);
  const { types } = affected;
  if (!types) return { message, advice: "" };
  // Do not claim that all is well while the finding of another alert about these types is present.
  const hasOther = alerts.some(
    (other) =>
      isOpen(other) && other.gone === 0 && other.affected?.types?.some((t) => types.includes(t)),
  );
  return { message: `${headline}. ${hasOther ? OTHER_OPEN : NOTHING_LEFT}`, advice: "" };
}

/**
 * Appends a sentence for each group of leftover tasks. If there is no advice yet, suggests the
 * command that shows the first group.
 */
function withLeftovers({ message, advice }: Texts, groups: readonly Leftover[]): Texts {
  return {
    message: [message, ...groups.map(({ text }) => text)].join(". "),
    advice: advice || (groups[0] ? `For details, run: ${groups[0].command}` : ""),
  };
}
