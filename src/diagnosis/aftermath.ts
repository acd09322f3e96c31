/**
 * Writes the last message of an alert about failed or expired tasks. The alert is resolved once no
 * more tasks fail, but those that did fail still need attention, so the message counts them and
 * gives a command.
 *
 * An incident is a set of tasks that ended with the same type, reason and error, described by a
 * filter. An "end" is the index entry of one failed or expired task.
 */
import { ageText } from "../base/time/duration.ts";
import type { Store } from "../store/store.ts";
import { withoutRoutine, wordOfKind } from "../task/failure-kind.ts";
import { incidentCommand } from "./ended-advice.ts";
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
  const own = ends.filter(
    (end) =>
      end.name === name &&
      end.code === state &&
      (reason === undefined || end.reason === reason) &&
      (error === undefined || withoutRoutine(end.error ?? "") === withoutRoutine(error)),
  );
  const isSample = ends.some(({ code, more }) => more && code === state);
  const subject = `${name}${error ? ` (${wordOfKind(error)})` : ""}`;
  const noNewEndsText = `${subject}: no new ${state === "failed" ? "failures" : "expiries"}`;
  if (own.length === 0 && !isSample) {
    return { message: `${noNewEndsText}, and no task is still ${state}`, advice: "" };
  }
  const words = incident.mayRetry ? "To retry them, run:" : "To list them, run:";
  const advice = `${words} ${incidentCommand(incident)}`;
  if (own.length === 0)
    return { message: `${noNewEndsText}. Some tasks may still be ${state}`, advice };
  const lastAt = own.reduce((latest, { at }) => Math.max(latest, at), 0);
  const isRecent = now - lastAt < LATELY_MS;
  // The filter of the rarest errors selects all failures of their type.
  const isMixed = state === "failed" && reason === undefined && error === undefined;
  if (isRecent && !isMixed) return undefined;
  const period = isSample ? "" : ` for ${ageText(Math.max(0, now - lastAt))}`;
  const tasks = `${own.length.toLocaleString("en")} ${own.length === 1 ? "task is" : "tasks are"}`;
  const start = isRecent
    ? `${name}: each of its errors now has its own alert`
    : noNewEndsText + period;
  const message = `${start}. ${isSample ? "At least " : ""}${tasks} still ${state}`;
  return { message, advice };
}
