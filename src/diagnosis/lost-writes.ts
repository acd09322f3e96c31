import { lostWritesText } from "../base/text/lost-writes.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import { isOpenLoss, LOSS_FINDING_ID, readLoss } from "../task/processes/loss-record.ts";
import { advise, type CheckContext, error, type Finding } from "./finding.ts";

/**
 * A health check for lost writes, as after a restore from a backup or a lossy failover. The loss is
 * recorded in the store, and reported until an operator dismisses it or it is a week old.
 */
export async function checkLostWrites({ store, now }: CheckContext): Promise<Finding[]> {
  const loss = await readLoss(store);
  if (!loss || !isOpenLoss(loss, now)) return [];
  const effects = "Tasks enqueued then may be gone, and tasks that ran then may run again";
  const statement = { headline: lostWritesText(loss), details: [effects] };
  const advice = advise(OPERATING_STEPS.reviewRestore(), "etask store review");
  const finding = error("store-restored", statement, advice);
  const key = `restored ${loss.at}`;
  return [{ ...finding, key, since: new Date(loss.at), dismiss: LOSS_FINDING_ID }];
}
