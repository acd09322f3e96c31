/**
 * Checks an alert before it is posted as resolved. It stays open if a task still has the problem.
 * Otherwise its last post says which tasks are still failed, paused or waiting.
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

/** Leaves room for the sentences that follow it. */
const HEADLINE_LENGTH_MAX = 200;
const NOTHING_LEFT = "No such task is left waiting, paused or failed";
const OTHER_OPEN = "Another alert about such tasks is still open";

type Texts = Pick<LedgerEntry, "message" | "advice">;

/** Reopens or rewords the resolved alerts of `ledger`. `before` is the previous round's ledger. */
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
    if (!wasOpen && !unposted.has(alert)) return alert;
    const { id, code, affected } = alert;
    const isSame = (finding: Finding) => byAlertId(before, [finding]).has(id);
    const task = wasOpen && affected && (await search.stillHit(code, affected, isSame));
    if (task) return { ...earlier, gone: 0, affected: { ...affected, task } };
    const texts = await textsOf(scene, search, alert, ledger);
    if (texts) return { ...alert, ...boundedTexts(texts) };
    return wasOpen ? { ...earlier, gone: 0 } : alert;
  });
  return { ...ledger, alerts };
}

/** The texts of an alert's last post; `undefined` if its tasks are still failing. */
async function textsOf(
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
    // The incident has counted its own tasks. If it has none, these have ended in another way.
    const ofOthers = (left: Leftover) =>
      texts.advice === "" ? { ...left, text: `Apart from these: ${left.text}` } : [];
    return followedBy(
      texts,
      all.flatMap((left) => (left.kind === state ? ofOthers(left) : left)),
    );
  }
  if (!affected) return { message, advice: "" };
  const [first = ""] = message.split(". ");
  const headline = shortened(first.replace(/\.$/, ""), HEADLINE_LENGTH_MAX);
  const left = await search.leftOf(affected);
  if (left.length > 0) return followedBy({ message: headline, advice: "" }, left);
  const { types } = affected;
  if (!types) return { message, advice: "" };
  const hasOther = alerts.some(
    (other) =>
      (other.status === "warning" || other.status === "error") &&
      other.gone === 0 &&
      other.affected?.types?.some((name) => types.includes(name)),
  );
  return { message: `${headline}. ${hasOther ? OTHER_OPEN : NOTHING_LEFT}`, advice: "" };
}

function followedBy({ message, advice }: Texts, left: readonly Leftover[]): Texts {
  return {
    message: [message, ...left.map(({ text }) => text)].join(". "),
    advice: advice || (left[0] ? `For details, run: ${left[0].command}` : ""),
  };
}
