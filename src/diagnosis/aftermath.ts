/**
 * Writes the last message of an alert about failed or expired tasks. The alert is resolved once no
 * more tasks fail, but those that did fail still need attention. For example:
 *
 *     charge (TypeError): no new failures for 15m. 12 tasks are still failed
 */
import { ageText } from "../base/time/duration.ts";
import type { Store } from "../store/store.ts";
import { excludingNoAlert, kindLabelOf } from "../task/failure-kind.ts";
import { incidentAdvice } from "./ended-advice.ts";
import { readEnds } from "./ends.ts";
import { type Incident, LATELY_MS } from "./finding.ts";

/**
 * Says how many tasks of the incident are still failed or expired, and what to do about them.
 * Returns `undefined` if tasks still fail this way. The problem has then not ended: its error has
 * only been merged into the catch-all group for the rarest errors of its type.
 */
export async function readAftermath(
  store: Store,
  now: number,
  incident: Incident,
): Promise<{ readonly message: string; readonly advice: string } | undefined> {
  const { name, reason, error, state = "failed", since } = incident.filter;
  const ends = await readEnds(store, { from: Date.parse(since), now });
  // The filter's error may have the prefix that `excludingNoAlert` adds, so both get it.
  const matching = ends.filter(
    (end) =>
      end.name === name &&
      end.code === state &&
      (reason === undefined || end.reason === reason) &&
      (error === undefined || excludingNoAlert(end.error ?? "") === excludingNoAlert(error)),
  );
  const isTruncated = ends.some(({ code, more }) => more && code === state);
  const subject = `${name}${error ? ` (${kindLabelOf(error)})` : ""}`;
  const noNewEndsText = `${subject}: no new ${state === "failed" ? "failures" : "expiries"}`;
  if (matching.length === 0 && !isTruncated) {
    return { message: `${noNewEndsText}, and no task is still ${state}`, advice: "" };
  }
  const advice = incidentAdvice(incident);
  if (matching.length === 0)
    return { message: `${noNewEndsText}. Some tasks may still be ${state}`, advice };
  const lastAt = matching.reduce((latest, { at }) => Math.max(latest, at), 0);
  const isRecent = now - lastAt < LATELY_MS;
  // The catch-all group's filter selects all failures of its type. So recent ones do not keep its
  // alert open: they belong to errors that now have groups of their own.
  const isCatchAll = state === "failed" && reason === undefined && error === undefined;
  if (isRecent && !isCatchAll) return undefined;
  const period = isTruncated ? "" : ` for ${ageText(Math.max(0, now - lastAt))}`;
  const count = matching.length;
  const tasks = `${count.toLocaleString("en")} ${count === 1 ? "task is" : "tasks are"}`;
  const start = isRecent
    ? `${name}: each of its errors now has its own alert`
    : noNewEndsText + period;
  return { message: `${start}. ${isTruncated ? "At least " : ""}${tasks} still ${state}`, advice };
}
