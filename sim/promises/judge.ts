/**
 * Judges a journal by the manual. Nothing in this folder imports the product, so a bug there cannot
 * make the judge agree with it.
 */
import { checkAborts } from "./abort-check.ts";
import { checkAttempts } from "./attempt-check.ts";
import { checkCancels } from "./cancel-check.ts";
import { Capacity } from "./capacity.ts";
import type { Journal } from "./journal.ts";
import { checkKeys } from "./key-check.ts";
import { checkLimits } from "./limit-check.ts";
import { checkOnce } from "./once-check.ts";
import { checkOrder } from "./order-check.ts";
import { checkSignals } from "./signal-check.ts";
import { checkFreeSlots } from "./slot-check.ts";
import { checkSteps } from "./step-check.ts";
import { checkTicks } from "./tick-check.ts";
import { checkTimes } from "./time-check.ts";
import { Verdicts } from "./verdicts.ts";
import { checkWatches } from "./watch-check.ts";

/** Runs all checks on the journal of a world that has ended. */
export function judge(journal: Journal): Verdicts {
  const verdicts = new Verdicts();
  checkOnce(journal, verdicts);
  checkTimes(journal, verdicts);
  checkAttempts(journal, verdicts);
  checkCancels(journal, verdicts);
  checkAborts(journal, verdicts);
  checkKeys(journal, verdicts);
  checkLimits(journal, verdicts);
  checkSteps(journal, verdicts);
  checkSignals(journal, verdicts);
  checkWatches(journal, verdicts);
  checkTicks(journal, verdicts);
  const capacity = new Capacity(journal);
  checkFreeSlots(capacity, verdicts);
  checkOrder(capacity, verdicts);
  return verdicts;
}
