/**
 * Deletes what removed tasks have left behind (`task/indexes/cleanup.ts`).
 *
 * While the cleanup index is empty, this costs nothing. From its first entry on, a watch shows
 * every removal of a task, by any process. Removals from before the watch are found by one slow
 * pass over the index. Both continue where they were after an outage, so that pass is repeated only
 * by a new leader, or if the watch has lost its history.
 * If the last leader has not finished its pass, the next one begins there and wraps around.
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
      const lost = new AbortController();
      await Promise.all([
        followRemovals(beat, first.revision, signal).then(() => lost.abort()),
        checkEntries(beat, first.revision, AbortSignal.any([signal, lost.signal])),
      ]);
    } else {
      const wait = { after: first.revision, signal };
      await untilKeys(beat.store, [cleanupRange()], wait, firstChange).catch(ignoreLostHistory);
    }
    await pause(beat, RESTART_MS, signal);
  }
}

/** Also ends when the history is lost. */
function followRemovals(beat: BeatDeps, start: Revision, signal: AbortSignal): Promise<void> {
  const { store } = beat;
  let after = start;
  return runLoop("cleaner", beat, signal, async () => {
    try {
      const options = { after, signal, check: { isHuge: true } };
      for await (const batch of store.watch(tasksRange(""), options)) {
        const gone = new Map<string, Revision>();
        for (const { type, key, modRevision } of batch.events) {
          const deleted = type === "delete" ? parseTaskKey(key) : undefined;
          if (deleted?.part === "spec") gone.set(deleted.id, modRevision);
        }
        if (gone.size > 0) await cleanUpAfter(store, gone);
        after = batch.revision;
      }
    } catch (error) {
      if (!(error instanceof HistoryLostError)) throw error;
    }
  });
}

/** Checks the entries that existed at `until`. The watch sees the removal of all later tasks. */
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

/** The whole index, beginning at `start` if that is within it. */
function rangesFrom(start: unknown): KeyRange[] {
  const all = cleanupRange();
  if (typeof start !== "string" || start <= all.start || start >= all.end) return [all];
  return [
    { ...all, start },
    { ...all, end: start },
  ];
}
