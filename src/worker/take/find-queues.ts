/** Finds the queues of a worker that takes from all of them. A queue exists once a task waits. */
import type { LoopWorld } from "../../base/loop.ts";
import { afterKey } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import { parseReadyKey, readyRange } from "../../task/keys/ready-keys.ts";
import { Rounds } from "./rounds.ts";

const RESCAN_MS = 30_000;

/**
 * Calls `found` with the queues in which tasks wait, at the cost of one read each, and then with
 * those in which tasks arrive, until `signal` aborts. Throws what the store throws.
 */
export async function findQueues(
  { store, world }: { readonly store: Store; readonly world: LoopWorld },
  found: (queues: readonly string[]) => void,
  signal: AbortSignal,
): Promise<void> {
  const all = readyRange();
  const queueOf = ({ key }: { readonly key: string }) => parseReadyKey(key)?.queue ?? [];
  const round = async (ends: AbortSignal) => {
    const queues: string[] = [];
    let after: Revision | undefined;
    for (let start = all.start; ; ) {
      const { entries, revision } = await store.range({ start, end: all.end }, { limit: 1 });
      after ??= revision;
      if (!entries[0]) break;
      const [queue] = entries.flatMap(queueOf);
      if (queue !== undefined) queues.push(queue);
      start = queue === undefined ? afterKey(entries[0].key) : readyRange(queue).end;
    }
    found(queues);
    for await (const { events } of store.watch(all, { after, signal: ends })) {
      found(events.flatMap(queueOf));
    }
  };
  const rounds = new Rounds(world, all, RESCAN_MS);
  while (!signal.aborted) await rounds.next(signal, round);
}
