/**
 * Discovers the queues for a worker with `queues: "*"`. Queues are not declared: one exists as soon
 * as a task waits in it. So this file lists the queues that have waiting tasks, and then watches
 * all waiting tasks for new queue names.
 *
 * The worker follows (reads and watches) at most {@link FOLLOWED_MAX} queues at once. When one more
 * appears, it drops the empty ones. If tasks wait in more queues than that, it moves on to the next
 * group of queues every {@link ROTATION_MS}, so none is left out.
 */
import { pause, type Runtime } from "../../base/async/loop.ts";
import { RangeFollower } from "../../coordination/follower.ts";
import { afterKey } from "../../store/range.ts";
import type { Revision, Store } from "../../store/store.ts";
import { parseReadyKey, readyRange } from "../../task/keys/ready-keys.ts";

const ROTATION_MS = 5_000;
/** Each queue costs the worker up to nine watches. */
const FOLLOWED_MAX = 1_000;

const ALL_WAITING = readyRange();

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
  let from = ALL_WAITING.start;
  /** Follows these queues too. If that would exceed the maximum, adds none and returns false. */
  const add = (queues: readonly string[]) => {
    if (queues.every((queue) => followed.has(queue))) return true;
    const more = new Set([...followed, ...queues]);
    if (more.size > FOLLOWED_MAX) return false;
    followed = more;
    follow(followed);
    return true;
  };
  const readAndWatch = async (ends: AbortSignal) => {
    const { queues, after } = await readQueues(store, from);
    // `next` is the first queue that does not fit, and the next listing begins there. Without one,
    // `readyRange` covers all queues, so it begins at the start.
    const [next] = queues.splice(FOLLOWED_MAX);
    from = readyRange(next).start;
    if (!add(queues)) {
      followed = new Set(queues);
      follow(followed);
    }
    if (next !== undefined) return pause(runtime, ROTATION_MS, ends);
    for await (const { events } of store.watch(ALL_WAITING, { after, signal: ends })) {
      if (!add(events.flatMap(queueOf))) return;
    }
  };
  await new RangeFollower().run(ALL_WAITING, signal, readAndWatch);
}

/** The queue of a waiting task's key. For other keys it is `[]`, which `flatMap` drops. */
const queueOf = ({ key }: { readonly key: string }) => parseReadyKey(key)?.queue ?? [];

/**
 * Lists the queues in which tasks wait, with one read for each. It begins at the key `from`, wraps
 * around, and stops at one queue more than the maximum. `after` is the revision to watch from.
 */
async function readQueues(store: Store, from: string) {
  const queues: string[] = [];
  let after: Revision = 0;
  for (let { start, end } of [
    { ...ALL_WAITING, start: from },
    { ...ALL_WAITING, end: from },
  ]) {
    while (start < end && queues.length <= FOLLOWED_MAX) {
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
