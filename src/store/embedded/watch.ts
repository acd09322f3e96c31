/**
 * Implements `Store.watch` for the embedded store. A watch keeps a *position*, the revision up to
 * which it has examined the log of changes. It reads the revisions after that from the `Tail`,
 * which all watches share, and yields the changes within its key range. When it is up to date, it
 * sleeps until the tail or the abort signal wakes it.
 */
import { onAbort } from "../../base/async/aborted.ts";
import { type Clock, nextTurn } from "../../base/time/clock.ts";
import { requireInteger } from "../../base/values/options.ts";
import type { KeyRange } from "../range.ts";
import type { Revision, WatchBatch, WatchEvent, WatchOptions } from "../store.ts";
import { eventsOf } from "./records.ts";
import type { Tail } from "./tail.ts";

/** Once a batch has this many events, it ends after the current revision. */
const BATCH_EVENTS_MAX = 1_000;

/**
 * After this many revisions without a change in its range, a watch yields an empty batch, so that
 * the consumer learns how far it has got.
 */
const SILENT_REVISIONS_MAX = 1_000;

/** The changes of a range after a revision, as specified by `Store.watch`. */
export async function* watchRange(
  tail: Tail,
  clock: Clock,
  range: KeyRange,
  { after, signal, background }: WatchOptions,
): AsyncGenerator<WatchBatch, void, undefined> {
  let position = requireInteger("after", after, 0, Number.MAX_SAFE_INTEGER);
  const aborted = () => signal?.aborted === true;
  if (aborted()) return;
  const leave = tail.join(position, background);
  let delivered = position;
  let wake = () => {};
  const removeAbortListener = signal && onAbort(signal, () => wake());
  try {
    while (!aborted()) {
      const { revision, events } = nextBatch(tail, range, position);
      const until = delivered + SILENT_REVISIONS_MAX;
      const isUpToDate = revision === position;
      position = revision;
      if (events.length > 0 || position >= until) {
        delivered = position;
        yield { revision, events };
      } else if (isUpToDate) {
        position = await tail.wait({ range, position, until }, (wakeWatch) => {
          wake = wakeWatch;
        });
      } else if (!tail.endsAt(position)) {
        // Skipping many unrelated changes must not block the event loop.
        await nextTurn(clock);
      }
    }
  } finally {
    removeAbortListener?.();
    leave();
  }
}

/** The next changes after a revision; without any, an empty batch at that revision. */
function nextBatch(tail: Tail, range: KeyRange, after: Revision): WatchBatch {
  const events: WatchEvent[] = [];
  let revision = after;
  for (const logged of tail.read(after)) {
    revision = logged.revision;
    for (const record of logged.records) events.push(...eventsOf(record, range, revision));
    if (events.length >= BATCH_EVENTS_MAX) break;
  }
  return { revision, events };
}
