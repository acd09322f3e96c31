/**
 * A health check for task types whose attempts still end, but take far longer than before.
 *
 * Its input is each type's run times, as one histogram per period. The latest periods that are
 * about equally slow are compared with the median of the earlier ones. A type is reported if it is
 * at least ten times slower, and chance is very unlikely to explain that.
 */

import { shellWord } from "../base/text/shell-word.ts";
import { ageText } from "../base/time/duration.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import {
  PRESENT_MS,
  type TimesByType,
  type TimesOfPeriod,
  timesCounted,
  topBucket,
} from "../task/read/usual-times.ts";
import { OTHERS, TimeCounter } from "../task/records/statistics.ts";
import { advise, type Finding, warning } from "./finding.ts";

const SLOWDOWN_MIN = 10;
/** Shorter attempts are never slow. */
const SLOW_MS = 1_000;
/** If a larger share of earlier attempts was as slow, that is normal for the type. */
const SHARE_MAX = 0.25;
/** How likely it may be that the usual mix of times gives so many slow ones. */
const CHANCE_MAX = 1e-6;

/** Compares the slow periods with those before them, so a slowdown is never its own baseline. */
export function slowdowns(types: TimesByType, now: number): Finding[] {
  return [...types].flatMap(([name, periods]) => {
    const last = periods.at(-1);
    // `OTHERS` lumps several types together. Without a recent period, nothing is slow now.
    if (!last || name === OTHERS || now - last.at > PRESENT_MS) return [];
    const ms = meanRunMs(last);
    // The slow periods begin after the last one that was more than three times as fast.
    const from = periods.findLastIndex((period) => meanRunMs(period) < ms / 3) + 1;
    // Attempts that only failed, however fast, are no baseline.
    const before = periods.slice(0, from).filter(({ succeeded }) => succeeded > 0);
    const earlierMeans = before.map(meanRunMs).sort((a, b) => a - b);
    const usualMs = earlierMeans[Math.floor((before.length - 1) / 2)];
    if (usualMs === undefined || ms < Math.max(SLOW_MS, SLOWDOWN_MIN * usualMs)) return [];
    const slow = periods.slice(from);
    // A replay waits a while before it pauses, which says nothing about the speed of the work.
    if (slow.every(({ ran, suspended }) => suspended === timesCounted(ran))) return [];
    if (!isUnusual(sumOf(slow), sumOf(before))) return [];
    const usual = usualMs < 1_000 ? `${Math.ceil(usualMs)}ms` : ageText(usualMs);
    const headline = `${name} tasks have become slower: they take ${ageText(ms)} instead of ${usual}`;
    const statement = { headline, subject: { kind: "type", name } } as const;
    const advice = advise(
      OPERATING_STEPS.checkServices(),
      `etask tasks list --name ${shellWord(name)}`,
    );
    const since = new Date((periods[from] ?? last).at);
    return { ...warning("slowdown", statement, advice), key: `slowdown ${name}`, since };
  });
}

function meanRunMs({ ran }: TimesOfPeriod): number {
  return ran.sumMs / timesCounted(ran);
}

function sumOf(periods: readonly TimesOfPeriod[]): TimeCounter {
  const sum = new TimeCounter();
  for (const { ran } of periods) sum.add(ran);
  return sum;
}

/**
 * Whether the recent attempts are too slow to be chance. An attempt counts as slow if it is in the
 * histogram bucket of the recent median, or in a higher one.
 */
function isUnusual(recent: TimeCounter, before: TimeCounter): boolean {
  const count = timesCounted(recent);
  const medianBucket = topBucket(recent, count / 2);
  const slowCount = timesCounted(recent, medianBucket);
  const usualShare = (timesCounted(before, medianBucket) + 1) / (timesCounted(before) + 1);
  // The Chernoff bound: at the usual share, the log of the chance of so many slow ones is at most
  // the sum of `observed * ln(expected / observed)` over the slow attempts and the fast ones.
  const term = (observed: number, share: number) =>
    observed === 0 ? 0 : observed * Math.log((share * count) / observed);
  const logChance = term(slowCount, usualShare) + term(count - slowCount, 1 - usualShare);
  return usualShare <= SHARE_MAX && logChance < Math.log(CHANCE_MAX);
}
