/**
 * A health check for task types whose attempts still end, but take far longer than before.
 *
 * Its input is each type's run times, as one histogram per period. The latest periods that are
 * about equally slow are compared with the median of the earlier ones. A type is reported if it is
 * at least ten times slower, and chance is very unlikely to explain that.
 */
import { shellWord } from "../base/text/shell-word.ts";
import { ageText } from "../base/time/duration.ts";
import {
  PRESENT_MS,
  type TimesByType,
  type TimesOfPeriod,
  timesCounted,
  topBucket,
} from "../task/read/usual-times.ts";
import { OTHERS, TimeCounter } from "../task/records/statistics.ts";
import { advise, type Finding, warning } from "./finding.ts";

const FACTOR = 10;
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
    if (!last || name === OTHERS || now - last.at > PRESENT_MS) return [];
    const ms = meanOf(last);
    // The slow periods begin after the last one that was more than three times as fast.
    const from = periods.findLastIndex((period) => meanOf(period) < ms / 3) + 1;
    // Attempts that only failed, however fast, are no baseline.
    const before = periods.slice(0, from).filter(({ succeeded }) => succeeded > 0);
    const usualMs = before.map(meanOf).sort((a, b) => a - b)[(before.length - 1) >> 1];
    if (usualMs === undefined || ms < Math.max(SLOW_MS, FACTOR * usualMs)) return [];
    if (!isUnusual(sumOf(periods.slice(from)), sumOf(before))) return [];
    const usual = usualMs < 1_000 ? `${Math.ceil(usualMs)}ms` : ageText(usualMs);
    const headline = `${name} tasks have become slower: they take ${ageText(ms)} instead of ${usual}`;
    const statement = { headline, subject: { kind: "type", name } } as const;
    const advice = advise(
      ["Check the services that they call, and the last deploy", ":"],
      `etask tasks list --name ${shellWord(name)}`,
    );
    const since = new Date((periods[from] ?? last).at);
    return { ...warning("slowdown", statement, advice), key: `slowdown ${name}`, since };
  });
}

function meanOf({ ran }: TimesOfPeriod): number {
  return ran.sumMs / timesCounted(ran);
}

function sumOf(periods: readonly TimesOfPeriod[]): TimeCounter {
  const sum = new TimeCounter();
  for (const { ran } of periods) sum.add(ran);
  return sum;
}

/**
 * Whether the recent attempts are too slow to be chance. An attempt counts as slow if it reaches
 * the median of `recent`, and `share` is how often that happened before. The Chernoff bound limits
 * the probability of seeing this many slow attempts at that rate.
 */
function isUnusual(recent: TimeCounter, before: TimeCounter): boolean {
  const count = timesCounted(recent);
  const median = topBucket(recent, count / 2);
  const slow = timesCounted(recent, median);
  const share = (timesCounted(before, median) + 1) / (timesCounted(before) + 1);
  const term = (seen: number, chance: number) => seen && seen * Math.log((chance * count) / seen);
  const logChance = term(slow, share) + term(count - slow, 1 - share);
  return share <= SHARE_MAX && logChance < Math.log(CHANCE_MAX);
}
