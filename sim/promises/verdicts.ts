/** Counts what the checks have judged, so that one which judges nothing is noticed. */
import { type Excuse, type PromiseName, RULES, type Rule } from "./manual.ts";

/** A broken promise. */
export interface Breach {
  readonly promise: PromiseName;
  readonly subject: string;
  readonly what: string;
}

/** What is wrong with a case, and why that is allowed, if it is. */
export type Complaint = readonly [what: string, excuse?: Excuse | false | undefined];

/** The number of verdicts by rule, and of excuses by `rule/excuse`. */
export type Tally = Readonly<Record<string, number>>;

/** The verdicts on one journal. */
export class Verdicts {
  readonly counts: Map<string, number> = new Map();
  readonly breaches: Breach[] = [];

  /** Judges one case. An excused one is no verdict. */
  expect(rule: Rule, subject: string, holds: boolean, complain: () => Complaint): void {
    const [what, excuse] = holds ? [] : complain();
    const counted = excuse ? `${rule}/${excuse}` : rule;
    this.counts.set(counted, (this.counts.get(counted) ?? 0) + 1);
    if (what === undefined || excuse) return;
    const promise = rule.slice(0, rule.indexOf(":")) as PromiseName;
    this.breaches.push({ promise, subject, what });
  }
}

/** The rules without any verdict. */
export function unjudgedIn(tally: Tally): string[] {
  return Object.keys(RULES).filter((rule) => !tally[rule]);
}

/** A line for each rule, with its verdicts and its excuses. */
export function tallyLines(tally: Tally): string[] {
  const line = (rule: string, verdicts: string | number, excuses: string) =>
    `${rule.padEnd(22)}${String(verdicts).padStart(9)}  ${excuses}`.trimEnd();
  const lines = Object.keys(RULES).map((rule) => {
    const excuses = Object.entries(tally)
      .filter(([counted]) => counted.startsWith(`${rule}/`))
      .map(([counted, count]) => `${counted.slice(rule.length + 1)} ${count}`);
    return line(rule, tally[rule] ?? 0, excuses.sort().join(", "));
  });
  return [line("promise: rule", "verdicts", "excuses"), ...lines];
}
