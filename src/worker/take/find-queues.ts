/**
 * Finds the queues of a worker that takes from all of them. A queue exists once a task waits.
 *
 * The worker follows at most {@link FOUND_MAX} queues at once. When one more appears, it drops the
 * empty ones. If tasks wait in more than that many, it follows them round-robin, so none is left
 * out.
 */
import { pause, type Runtime } from "../../base/async/loop.ts";
import { RangeFollower } from "../../coordination/follower.ts";
import { afterKey } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import { parseReadyKey, readyRange } from "../../task/keys/ready-keys.ts";

const ROTATION_MS = 5_000;
/** Each queue costs the worker up to nine watches. */
const FOUND_MAX = 1_000;

const ALL = readyRange();

/**
 * Calls `follow` with all queues to follow whenever these may have changed, until `signal` aborts.
 * Throws what the store throws.
 */
export async function findQueues(
  { store, runtime }: { readonly store: Store; readonly runtime: Runtime },
  follow: (queues: ReadonlySet<string>) => void,
  signal: AbortSignal,
): Promise<void> {
  let followed = new Set<string>();
  let from = ALL.start;
  /** Returns false, and adds none, unless all fit. */
  const add = (queues: readonly string[]) => {
    if (queues.every((queue) => followed.has(queue))) return true;
    const more = new Set([...followed, ...queues]);
    if (more.size > FOUND_MAX) return false;
    followed = more;
    follow(followed);
    return true;
  };
  const readAndWatch = async (ends: AbortSignal) => {
    const { queues, after } = await readQueues(store, from);
    const [next] = queues.splice(FOUND_MAX);
    from = readyRange(next).start;
    if (!add(queues)) {
      followed = new Set(queues);
      follow(followed);
    }
    if (next !== undefined) return pause(runtime, ROTATION_MS, ends);
    for await (const { events } of store.watch(ALL, { after, signal: ends })) {
      if (!add(events.flatMap(queueOf))) return;
    }
  };
  await new RangeFollower().run(ALL, signal, readAndWatch);
}

const queueOf = ({ key }: { readonly key: string }) => parseReadyKey(key)?.queue ?? [];

/** The queues in which tasks wait, one read each: from a key on, and then those before it. */
async function readQueues(store: Store, from: string) {
  const queues: string[] = [];
  let after: Revision = 0;
  for (let { start, end } of [
    { ...ALL, start: from },
    { ...ALL, end: from },
  ]) {
    while (start < end && queues.length <= FOUND_MAX) {
      const { entries, revision } = await store.range({ start, end }, { limit: 1, keysOnly: true });
      after ||= revision;
      if (!entries[0]) break;
      const [queue] = entries.flatMap(queueOf);
      if (queue !== undefined) queues.push(queue);
      start = queue === undefined ? afterKey(entries[0].key) : readyRange(queue).end;
    }
  }
  return { queues, after };
}
