import { chaosFindingText } from "./oracle/finding.ts";
import type { Report } from "./run.ts";

const FINDINGS_MAX = 20;

/** The results of a run on one page. */
export function verdictText(
  { verdict, faults, lives, acts, leftOut, stories }: Report,
  { target, seed }: { readonly target: string; readonly seed: number },
): string {
  const kinds = new Map<string, number>();
  for (const { kind } of faults) kinds.set(kind, (kinds.get(kind) ?? 0) + 1);
  const counts = [...kinds].map(([kind, times]) => `${kind} ${times}`).join(", ");
  const lines = [
    "",
    `${target}, seed ${seed}: ${acts} acts by ${lives} lives of processes`,
    `${faults.length} faults: ${counts}`,
    ...leftOut.map((what) => `left out: ${what}`),
    "",
  ];
  for (const { invariant, title, counts: judged, findings } of verdict.rows) {
    const mark = findings.length === 0 ? "ok  " : `${findings.length} BROKEN`;
    lines.push(`${mark} ${invariant.padEnd(3)} ${title}: ${judged}`);
  }
  const { findings } = verdict;
  lines.push("", findings.length === 0 ? "Nothing is broken." : `${findings.length} findings:`);
  for (const each of findings.slice(0, FINDINGS_MAX)) lines.push(`  ${chaosFindingText(each)}`);
  if (findings.length > FINDINGS_MAX) lines.push(`  … ${findings.length - FINDINGS_MAX} more`);
  for (const [subject, story] of stories) {
    if (story.length > 0) lines.push("", `The last events about ${subject}:`, ...story);
  }
  return lines.join("\n");
}
