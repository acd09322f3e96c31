/** Reports workers that no longer renew their leases. Only `doctor` reads every worker's lease. */
import { expiryText, silenceText, silentAmong } from "../broker/why/silent-workers.ts";
import { listAll } from "../coordination/follower.ts";
import type { Store } from "../store/store.ts";
import { WORKERS_RANGE } from "../task/keys/keyspace.ts";
import { FACTS, type Finding, firstFindings, warning } from "./finding.ts";

const ADVICE =
  "Check its process and its connection to the store. Do not cancel its tasks: they would not " +
  "run again, and their permits would not be freed any sooner.";

/** One finding for each such worker. */
export async function checkSilentWorkers(store: Store, now: number): Promise<Finding[]> {
  const { entries } = await listAll(store, WORKERS_RANGE);
  const findings = (await silentAmong(store, entries)).map((worker) => {
    const statement = {
      headline: `the ${silenceText(worker)}`,
      details: [expiryText(worker, "its tasks and permits are released")],
      subject: { kind: "worker", name: worker.id },
    } as const;
    return {
      ...warning("worker-silent", statement, ADVICE),
      key: `silent ${worker.id}`,
      since: new Date(now - worker.silentMs),
      [FACTS]: { explains: [[`worker ${worker.id}`, "state running"]] },
    };
  });
  return firstFindings(findings, "worker");
}
