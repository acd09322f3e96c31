/**
 * A loop of the leading Beat that deletes the keys which removed tasks have left behind, such as
 * their tag entries and streams. Whoever writes such keys lists them in an entry of the *cleanup
 * index* (`task/indexes/cleanup.ts`).
 *
 * While that index is empty, the loop only waits for its first entry. From then on it does two
 * things at once: it watches all tasks and cleans up after each removal, and it makes one slow pass
 * over the index to find tasks that were removed before the watch began.
 *
 * Both continue where they were after an outage. So the pass is repeated only by a new leader, or
 * if the watch has lost its history. A new leader begins where the last one's unfinished pass
 * stopped (`handover.ts` stores that), and wraps around.
 */
import { pause, runLoop } from "../base/async/loop.ts";
import { within } from "../base/async/within.ts";
import { firstChange, ignoreLostHistory, untilKeys } from "../coordination/until-keys.ts";
import { PageReader } from "../store/page-reader.ts";
import { afterKey, type KeyRange } from "../store/range.ts";
import type { Revision } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import { cleanUpAfter, cleanUpOrphans } from "../task/indexes/cleanup.ts";
import { cleanupRange } from "../task/keys/cleanup-keys.ts";
import { parseTaskKey, tasksRange } from "../task/keys/keyspace.ts";
import { handoverOf } from "./handover.ts";
import type { BeatDeps } from "./leadership.ts";

/** The pause before the loop looks at the index again. */
const RESTART_MS = 30_000;
/** The pass reads this many tasks, and then pauses. */
const PAGE = 100;
const PAUSE_MS = 100;

/** Cleans up until `signal` aborts; throws what the store throws. */
export async function runCleaner(beat: BeatDeps, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const first = await within(beat.store.range(cleanupRange(), { limit: 1 }), {
      signals: [signal],
    });
    if (!first) return;
    if (first.entries.length > 0) {
      const watchEnded = new AbortController();
      await Promise.all([
        followRemovals(beat, first.revision, signal).then(() => watchEnded.abort()),
        checkEntries(beat, first.revision, AbortSignal.any([signal, watchEnded.signal])),
      ]);
    } else {
      const wait = { after: first.revision, signal };
      await untilKeys(beat.store, [cleanupRange()], wait, firstChange).catch(ignoreLostHistory);
    }
    await pause(beat, RESTART_MS, signal);
  }
}

/**
 * Cleans up after each task that is removed after revision `start`; a removal shows as the deletion
 * of the task's spec. Returns when `signal` aborts or the watch loses its history.
 */
function followRemovals(beat: BeatDeps, start: Revision, signal: AbortSignal): Promise<void> {
  const { store } = beat;
  let after = start;
  return runLoop("cleaner", beat, signal, async () => {
    try {
      const options = { after, signal, check: { isHuge: true } };
      for await (const batch of store.watch(tasksRange(""), options)) {
        const removedAt = new Map<string, Revision>();
        for (const { type, key, modRevision } of batch.events) {
          const deleted = type === "delete" ? parseTaskKey(key) : undefined;
          if (deleted?.part === "spec") removedAt.set(deleted.id, modRevision);
        }
        if (removedAt.size > 0) await cleanUpAfter(store, removedAt);
        after = batch.revision;
      }
    } catch (error) {
      if (!(error instanceof HistoryLostError)) throw error;
    }
  });
}

/**
 * The slow pass: cleans up the index entries whose tasks are gone. It skips entries written after
 * the revision `until`, because the watch sees the removal of their tasks.
 */
function checkEntries(beat: BeatDeps, until: Revision, signal: AbortSignal): Promise<void> {
  const { store } = beat;
  const reader = new PageReader(store);
  let ranges: KeyRange[] | undefined;
  return runLoop("cleaner", beat, signal, async () => {
    const { notes } = await handoverOf(beat);
    ranges ??= rangesFrom(notes.cleaner?.start);
    while (ranges[0] && !signal.aborted) {
      const rest = ranges[0];
      const { entries, more } = await reader.range(rest, { limit: PAGE });
      const older = entries.filter(({ modRevision }) => modRevision <= until);
      await cleanUpOrphans(store, older);
      const last = entries.at(-1);
      if (more && last) ranges[0] = { ...rest, start: afterKey(last.key) };
      else ranges.shift();
      notes.cleaner = ranges[0] && { start: ranges[0].start };
      if (more && older.length > 0) await pause(beat, PAUSE_MS, signal);
    }
  });
}

/** The whole index as ranges that begin at `start` and wrap around, if `start` is a key in it. */
function rangesFrom(start: unknown): KeyRange[] {
  const all = cleanupRange();
  if (typeof start !== "string" || start <= all.start || start >= all.end) return [all];
  return [
    { ...all, start },
    { ...all, end: start },
  ];
}
