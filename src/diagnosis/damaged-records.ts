/**
 * Reports damaged records for `etask doctor`. Code that cannot decode a record skips it, and
 * publishes an event. The doctor listens for these events while its other checks read the store,
 * and then turns them into one result.
 */

import { subscribe, unsubscribe } from "node:diagnostics_channel";
import type { Events } from "../base/events/event-payloads.ts";
import { counted } from "../base/text/counted.ts";
import { firstFew } from "../base/text/first-few.ts";
import { type Finding, ok, warning } from "./finding.ts";

const CHANNEL = "etask:record:malformed";
const KEYS_MAX = 100;

/** Collects damaged or foreign records that are reported while it listens. */
export interface RecordListener extends Disposable {
  /** Their keys and the problem with each, at most 100. */
  readonly reasons: ReadonlyMap<string, string>;
}

/** Starts to listen; every reader reports records that it cannot read. */
export function listenForRecords(): RecordListener {
  const met = new Map<string, string>();
  const onEvent = (event: unknown) => {
    const { key, reason } = event as Events[typeof CHANNEL];
    if (met.size < KEYS_MAX) met.set(key, reason);
  };
  subscribe(CHANNEL, onEvent);
  return { reasons: met, [Symbol.dispose]: () => void unsubscribe(CHANNEL, onEvent) };
}

/** The result of the check. `tasks` is the number of tasks that were read, for the message. */
export function recordFindings({ reasons }: RecordListener, tasks: number): Finding {
  if (reasons.size === 0) return ok("records", `no damaged records in ${counted(tasks, "task")}`);
  const [first = ""] = reasons.values();
  const least = reasons.size < KEYS_MAX ? "" : ", possibly more";
  const statement = {
    headline: `damaged or not written by etask: ${firstFew([...reasons.keys()], 3)}${least} (${first})`,
    details: ["etask ignores these records, which a newer etask may have written"],
  };
  return warning("damaged-records", statement, {});
}
