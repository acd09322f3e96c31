/**
 * A health check for stuck requests. A request is a call, such as a cancel, that an application
 * made inside its own PostgreSQL transaction. After the commit, it is moved from an inbox table
 * into the store (`takeIn`), and an elected process (the leader) carries it out. The check reports
 * the oldest requests if they make no progress.
 */

import { counted } from "../base/text/counted.ts";
import { ageText } from "../base/time/duration.ts";
import { movingFrom, STUCK_MS } from "../broker/requests/progress.ts";
import { uncheckedRequestIn } from "../broker/requests/request-record.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import { REQUEST_PREFIX } from "../store/inbox.ts";
import { isId } from "../task/keys/names.ts";
import { parseRequestKey, REQUEST_LEADER_KEY, REQUESTS_RANGE } from "../task/keys/request-keys.ts";
import { advise, type CheckContext, error, type Finding } from "./finding.ts";

/** Most requests that are examined, the oldest first. */
const REQUESTS_MAX = 10;

/** Reports calls from committed user transactions that have made no progress for a minute. */
export async function checkStuckRequests({ store, now }: CheckContext): Promise<Finding[]> {
  const requests = store.inbox?.requests;
  if (!requests || !(await requests.isWaiting())) return [];
  const first = () => store.range(REQUESTS_RANGE, { limit: REQUESTS_MAX });
  let [page, leader] = await Promise.all([first(), store.get(REQUEST_LEADER_KEY)]);
  // Without a leader, nobody may have moved the requests in, so do it here. Ignore a failure:
  // another check reports a store that cannot be written to.
  if (!leader && !page.entries[0]) page = await requests.takeIn().then(first, () => page);
  if (!page.entries[0]) return [];
  const moving = await movingFrom(store, now);
  const stuck = page.entries
    .filter(({ key }) => moving === undefined || key < moving)
    .map(({ key, value }) => ({ ...uncheckedRequestIn(value), key }))
    .filter(({ at }) => now - Number(at) >= STUCK_MS);
  if (!stuck[0]) return [];
  const { key, op, id, event, at = now } = stuck[0];
  const count = `${page.more ? "at least " : ""}${counted(stuck.length, "request")}`;
  const owner = event ? `of event ${event.name}` : `for task ${isId(id) ? id : "unknown"}`;
  const name = REQUEST_PREFIX + parseRequestKey(key).position;
  const statement = {
    headline: `${count} from committed transactions made no progress`,
    details: [
      `The first, ${op} ${owner}, was made ${ageText(now - at)} ago`,
      `That request is named ${name}`,
      ...(leader ? ["Only a worker whose codec has its key can carry it out"] : []),
    ],
  };
  // Its transaction has committed, so no command offers to give it up.
  const advice = advise(leader ? undefined : OPERATING_STEPS.startWorker(), "etask workers list");
  return [{ ...error("request-stuck", statement, advice), key: "requests", since: new Date(at) }];
}
