/**
 * Double-checks an alert before it is posted as resolved, and writes the text of that last post.
 *
 * An alert is resolved when its finding has been absent for a while. But a finding can vanish while
 * its problem lasts, as when a sample of tasks misses it. So the store is searched for the tasks
 * that the alert was about. If one still has the problem, the alert stays open. Otherwise the last
 * post says which tasks are left failed, paused or waiting.
 *
 * The ledger is the list of all alerts with their states. An alert describes its tasks by an
 * `incident` (tasks that failed or expired in the same way) or by `affected` (task types, a queue
 * and an example task). `gone` counts the rounds of 10 s since its finding was last seen.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { shortened } from "../../base/text/printable.ts";
import { readAftermath } from "../../diagnosis/aftermath.ts";
import type { Finding, Scene } from "../../diagnosis/finding.ts";
import { type Leftover, LeftoverSearch } from "../../diagnosis/leftovers.ts";
import {
  type AlertLedger,
  boundedTexts,
  byAlertId,
  type LedgerEntry,
  unpostedIn,
} from "./ledger.ts";

/** Limits the first sentence of a last post, to leave space for the sentences that follow it. */
const HEADLINE_LENGTH_MAX = 200;
const NOTHING_LEFT = "No such task is left waiting, paused or failed";
const OTHER_OPEN = "Another alert about such tasks is still open";

type Texts = Pick<LedgerEntry, "message" | "advice">;

/**
 * Returns `ledger` with each newly resolved alert either reopened, or given the text of its last
 * post. `before` is the previous round's ledger, and `scene` has the store and the time.
 */
export async function withLastPosts(
  scene: Scene,
  ledger: AlertLedger,
  before: AlertLedger,
): Promise<AlertLedger> {
  const search = new LeftoverSearch(scene);
  const unposted = new Set(unpostedIn(ledger));
  const alerts = await mapConcurrent(ledger.alerts, async (alert) => {
    if (alert.status !== "resolved") return alert;
    const earlier = before.alerts.find(({ id }) => id === alert.id) ?? alert;
    const wasOpen = earlier.status !== "resolved";
    // An alert that was resolved earlier gets a fresh text only if it is about to be posted.
    if (!wasOpen && !unposted.has(alert)) return alert;
    const { id, code, affected } = alert;
    const isSame = (finding: Finding) => byAlertId(before, [finding]).has(id);
    const task = wasOpen && affected && (await search.stillHit(code, affected, isSame));
    // A task still has the problem, so the alert goes back to its open state.
    if (task) return { ...earlier, gone: 0, affected: { ...affected, task } };
    const texts = await lastPostTexts(scene, search, alert, ledger);
    if (texts) return { ...alert, ...boundedTexts(texts) };
    return wasOpen ? { ...earlier, gone: 0 } : alert;
  });
  return { ...ledger, alerts };
}

/** The texts of an alert's last post; `undefined` if its tasks are still failing. */
async function lastPostTexts(
  { store, now }: Scene,
  search: LeftoverSearch,
  { incident, affected, message }: LedgerEntry,
  { alerts }: AlertLedger,
): Promise<Texts | undefined> {
  if (incident) {
    const texts = await readAftermath(store, now, incident);
    if (!texts) return undefined;
    const { name, since, state = "failed" } = incident.filter;
    const all = await search.leftOf({ types: [name], since });
    // `texts` already counts the incident's own failed or expired tasks, so that state is not
    // listed twice. But if the incident has none left (there is no advice), tasks in that state
    // have ended for another reason, and are listed.
    const ifOtherCause = (leftovers: Leftover) =>
      texts.advice === "" ? { ...leftovers, text: `Apart from these: ${leftovers.text}` } : [];
    return withLeftovers(
      texts,
      all.flatMap((leftovers) => (leftovers.kind === state ? ifOtherCause(leftovers) : leftovers)),
    );
  }
  if (!affected) return { message, advice: "" };
  const [first = ""] = message.split(". ");
  const headline = shortened(first.replace(/\.$/, ""), HEADLINE_LENGTH_MAX);
  const leftovers = await search.leftOf(affected);
  if (leftovers.length > 0) return withLeftovers({ message: headline, advice: "" }, leftovers);
  const { types } = affected;
  if (!types) return { message, advice: "" };
  // Do not claim that all is well while another alert about these task types is open.
  const hasOther = alerts.some(
    (other) =>
      (other.status === "warning" || other.status === "error") &&
      other.gone === 0 &&
      other.affected?.types?.some((name) => types.includes(name)),
  );
  return { message: `${headline}. ${hasOther ? OTHER_OPEN : NOTHING_LEFT}`, advice: "" };
}

/**
 * Appends a sentence for each group of leftover tasks. If there is no advice yet, suggests the
 * command that shows the first group.
 */
function withLeftovers({ message, advice }: Texts, left: readonly Leftover[]): Texts {
  return {
    message: [message, ...left.map(({ text }) => text)].join(". "),
    advice: advice || (left[0] ? `For details, run: ${left[0].command}` : ""),
  };
}
