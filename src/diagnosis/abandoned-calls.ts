/**
 * A health check for calls that keep running on a node although their task's attempt has ended, for
 * example after a timeout. An agent records each call that it accepts (an "acceptance"). The check
 * compares the oldest unfinished calls with their tasks, and warns after a grace period.
 */

import { firstFew } from "../base/text/first-few.ts";
import { recordedCall } from "../broker/nodes/calls.ts";
import { GRACE_MS } from "../broker/why/rules.ts";
import { ABANDONED_CALL } from "../broker/why/why-called.ts";
import { readBounded } from "../store/bounded-reads.ts";
import type { Store } from "../store/store.ts";
import { isUnderWay, listAcceptances } from "../task/nodes/acceptances.ts";
import { readTask } from "../task/read/task-reader.ts";
import { advise, type Finding, warning } from "./finding.ts";

/** Most calls that are checked, the oldest first. */
const READS_MAX = 200;

/** Reports methods that still occupy their nodes long after their attempts have ended. */
export async function checkAbandonedCalls(store: Store, now: number): Promise<Finding[]> {
  const calls = (await listAcceptances(store)).filter(isUnderWay);
  calls.sort((a, b) => a.revision - b.revision);
  const found = await readBounded(store, calls.slice(0, READS_MAX), async (call, store) => {
    const task = await readTask(store, call.id);
    const endedAt = task?.state?.at ?? call.record.at;
    if (task?.state?.state === "running" || now - endedAt < GRACE_MS) return [];
    return (await recordedCall(store, call, task)).status === "abandoned" ? [call.id] : [];
  });
  const ids = found.flat();
  if (ids.length === 0) return [];
  const text = `the methods of these tasks did not stop on their nodes: ${firstFew(ids, 5)}`;
  const statement = { headline: text, details: [ABANDONED_CALL] };
  return [warning("call-abandoned", statement, advise(undefined, `etask tasks why ${ids[0]}`))];
}
