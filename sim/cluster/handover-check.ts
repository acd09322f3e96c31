/** M5: no subqueue keeps a permit that another subqueue waits for. */
import { isSubqueueKey, rangeOfOwnSubqueue, semaphoreOf } from "../../src/task/keys/limit-keys.ts";
import type { Journal, Waiting } from "./journal.ts";
import { PROMPT_MS } from "./slot-check.ts";

/** The judge of promises does not see a task whose limit never has an available permit. */
export function checkHandovers(journal: Journal): void {
  const firstPassedAt = new WeakMap<Waiting, number>();
  journal.events.on("handover", (taken, taker, semaphore) => {
    // A worker that was frozen may act on what it knew before.
    if (journal.now - taker.resumedAt < PROMPT_MS) return;
    for (const left of journal.ready()) {
      const needsIt = left.spec.limits?.every((limit) => semaphoreOf(limit) === semaphore);
      if (!needsIt || subqueueOf(left) === subqueueOf(taken)) continue;
      if (!journal.members.some((member) => member.id && member.serves(left.spec))) continue;
      const since = firstPassedAt.get(left) ?? journal.now;
      firstPassedAt.set(left, since);
      if (journal.now - since <= PROMPT_MS) continue;
      const other = `${taken.spec.id} ${journal.describe(taken)}`;
      const what = `it ${journal.describe(left)} is passed by a line that keeps its permit: ${other}`;
      journal.fail("M5", left.spec.id, what);
    }
  });
}

function subqueueOf({ key }: Waiting): string | undefined {
  return isSubqueueKey(key) ? rangeOfOwnSubqueue(key).start : undefined;
}
