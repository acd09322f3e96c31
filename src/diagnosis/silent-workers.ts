/** Reports workers that no longer renew their leases. The periodic diagnosis omits this. */
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import { listSilent, releaseText, silenceText } from "../broker/why/silent-workers.ts";
import type { Store } from "../store/store.ts";
import { type Finding, firstFindings, INTERNAL, warning } from "./finding.ts";

/** One finding for each such worker. */
export async function checkSilentWorkers(store: Store, now: number): Promise<Finding[]> {
  const findings = (await listSilent(store)).map((worker): Finding => {
    const statement = {
      headline: `the ${silenceText(worker)}`,
      details: [releaseText(worker)],
      subject: { kind: "worker", name: worker.id },
    } as const;
    return {
      ...warning("worker-silent", statement, OPERATING_STEPS.checkSilentWorker()),
      key: `silent ${worker.id}`,
      since: new Date(now - worker.silentMs),
      [INTERNAL]: { explains: [[`worker ${worker.id}`, "state running"]] },
    };
  });
  return firstFindings(findings, "worker");
}
