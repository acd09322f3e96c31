import type { Clock } from "../../../base/time/clock.ts";
import type { Revision } from "../../../store/store.ts";

/** Revisions that are seen within this time share one entry. */
const GRAIN_MS = 5;
/** The most entries. Beyond that, the older half is dropped. */
const KEPT_MAX = 4_096;

interface Sighting {
  revision: Revision;
  readonly at: number;
}

/**
 * Remembers when this worker first saw each revision of the store, by its own monotonic clock.
 * Given the revision at which a task was queued, that tells for how long the task has waited at
 * least, without trusting the clock of another host.
 */
export class Sightings {
  readonly #clock: Clock;
  readonly #seen: Sighting[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Notes that the store has reached a revision. */
  note(revision: Revision): void {
    const at = this.#clock.monotonic();
    const last = this.#seen.at(-1);
    if (last && revision <= last.revision) return;
    if (last && at - last.at < GRAIN_MS) last.revision = revision;
    else if (this.#seen.push({ revision, at }) > KEPT_MAX) this.#seen.splice(0, KEPT_MAX / 2);
  }

  /** The monotonic time at which the worker first saw this revision or a later one. */
  timeOf(revision: Revision): number {
    if (revision > (this.#seen.at(-1)?.revision ?? -1)) this.note(revision);
    // Binary search for the first sighting at or after the revision.
    let low = 0;
    let high = this.#seen.length - 1;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#seen[middle] as Sighting).revision < revision) low = middle + 1;
      else high = middle;
    }
    return (this.#seen[low] as Sighting).at;
  }
}
