/** No task waits beside a free slot. */

import {
  type Capacity,
  HANDOFF_MS,
  isSuspect,
  PROMPT_MS,
  servingSpan,
  UNRESPONSIVE_MS,
} from "./capacity.ts";
import type { Phase, Process } from "./journal.ts";
import type { Excuse } from "./manual.ts";
import { longest, type Span, timeText, within, without } from "./spans.ts";
import type { Verdicts } from "./verdicts.ts";

/** Judges each time for which a worker could have started a waiting task. */
export function checkFreeSlots(capacity: Capacity, verdicts: Verdicts): void {
  for (const wait of capacity.waits) {
    for (const worker of capacity.workersOf(wait)) {
      const allowed = within(servingSpan(worker, wait.task), capacity.allowed(wait));
      const free = allowed.flatMap((span) => without(span, capacity.occupied(worker, wait.queue)));
      if (free.length === 0) continue;
      const late = free.filter((span) => longest([span]) > PROMPT_MS);
      verdicts.expect("free slot: start", wait.task.id, late.length === 0, () => {
        const excuses = late.map((span) => excuseFor(capacity, wait, worker, span));
        const worst = Math.max(0, excuses.indexOf(false));
        const { from, until } = late[worst] as Span;
        const when = `from ${timeText(from)} to ${timeText(until)}`;
        return [`it has waited beside a free slot of ${worker.name} ${when}`, excuses[worst]];
      });
    }
  }
}

function excuseFor(capacity: Capacity, wait: Phase, worker: Process, span: Span): Excuse | false {
  const suspects = capacity.besideSuspect(worker);
  if (isSuspect(wait) || longest(without(span, suspects)) <= PROMPT_MS) return "crashing task";
  // A worker becomes eligible only after each peer that leaves the retry.
  const leaving = capacity.workersOf(wait).filter((each) => capacity.mayLeave(each, wait));
  const handoffMs = leaving.includes(worker)
    ? HANDOFF_MS
    : PROMPT_MS * Math.max(0, leaving.length - 1);
  const fits = (spans: Span[], ms: number) => longest(spans) <= ms + handoffMs;
  if (fits(without(span, suspects), PROMPT_MS)) return "retry elsewhere";
  const undisturbed = without(span, [...suspects, ...capacity.disturbed(worker, wait)]);
  if (fits(undisturbed, PROMPT_MS)) return "slow store";
  const calm = undisturbed.flatMap((part) => without(part, capacity.margins(wait)));
  if (fits(calm, PROMPT_MS)) return "start margin";
  const peers = capacity.unresponsivePeers(worker, wait);
  const alone = calm.flatMap((part) => without(part, peers));
  return fits(calm, UNRESPONSIVE_MS) && fits(alone, PROMPT_MS) && "unresponsive worker";
}
