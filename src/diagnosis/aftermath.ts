/** What an incident has left behind, once its finding is gone. */
import { ageText } from "../base/time/duration.ts";
import type { Store } from "../store/store.ts";
import { incidentCommand } from "./ended-advice.ts";
import { readEnds } from "./ends.ts";
import type { Incident } from "./finding.ts";

/** Most ended tasks that are read of one index or queue. */
const COUNTED_MAX = { oldest: 1_000, newest: 100 };

/** Says how many tasks of the incident are still failed or expired, and what to do about them. */
export async function readAftermath(
  store: Store,
  now: number,
  incident: Incident,
): Promise<{ readonly message: string; readonly advice: string }> {
  const { name, reason, error, state = "failed", since } = incident.filter;
  const ends = await readEnds(store, { from: Date.parse(since), now }, COUNTED_MAX);
  const own = ends.filter(
    (end) =>
      end.name === name &&
      end.code === state &&
      (reason === undefined || end.reason === reason) &&
      (error === undefined || end.error === error),
  );
  const isSample = ends.some(({ code, more }) => more && code === state);
  const subject = `${name}${error ? ` (${error})` : ""}`;
  const quiet = `${subject}: no new ${state === "failed" ? "failures" : "expiries"}`;
  if (own.length === 0 && !isSample) {
    return { message: `${quiet}, and no task is still ${state}`, advice: "" };
  }
  const words = incident.mayRetry ? "To retry them, run:" : "To list them, run:";
  const advice = `${words} ${incidentCommand(incident)}`;
  if (own.length === 0) return { message: `${quiet}. Some tasks may still be ${state}`, advice };
  const lastAt = own.reduce((latest, { at }) => Math.max(latest, at), 0);
  const period = isSample ? "" : ` for ${ageText(Math.max(0, now - lastAt))}`;
  const tasks = `${own.length.toLocaleString("en")} ${own.length === 1 ? "task is" : "tasks are"}`;
  const message = `${quiet}${period}. ${isSample ? "At least " : ""}${tasks} still ${state}`;
  return { message, advice };
}
