/**
 * Explains for `why` that no Beat is the leader, so that scheduled tasks do not become ready.
 * Either no Beat runs, or one declines to lead because its clock seems to be ahead. Such a Beat
 * stores a "doubt" record under `DOUBT_KEY`.
 */
import { ageText } from "../../base/time/duration.ts";
import { fieldsIn } from "../../base/values/json.ts";
import type { Entry, Store } from "../../store/store.ts";
import { DOUBT_KEY } from "../../task/keys/diagnosis-keys.ts";
import { LEADER_KEY } from "../../task/keys/keyspace.ts";
import { because, type WhyReason, withDetails } from "./reason.ts";

/** When a Beat that doubts a correct clock leads again. */
export const DOUBT_NOTE = "If that clock is correct, the Beat can lead again within a minute";

/** Empty if a Beat leads. */
export async function whyNoBeat(store: Store): Promise<readonly WhyReason[]> {
  if (await store.get(LEADER_KEY)) return [];
  const doubt = await store.get(DOUBT_KEY);
  if (doubt) {
    const text = `Scheduled tasks do not start for now: ${doubtText(doubt)}`;
    return [withDetails(because("no-beat", text), [DOUBT_NOTE])];
  }
  const text = "No Beat is running, standalone or in a worker: scheduled tasks will not start";
  return [because("no-beat", text, "etask beat")];
}

/** Says which Beat doubts its clock, from the record that it has written. */
export function doubtText(doubt: Entry): string {
  const ahead = ageText(Number(fieldsIn(doubt.value).aheadMs));
  return `the Beat on ${beatName(doubt)} does not lead, because its clock seems to be ahead by ${ahead}`;
}

/** The host and process in a Beat's record. */
export function beatName(entry: Entry): string {
  const { host = "an unknown host", pid = "unknown" } = fieldsIn(entry.value);
  return `${host} (process ${pid})`;
}
