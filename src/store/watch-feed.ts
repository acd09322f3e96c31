import type { Revision, WatchBatch, WatchEvent } from "./store.ts";

/** Most events that one watch buffers for its consumer before the server is asked to stop. */
export const BUFFER_EVENTS_MAX = 20_000;

/** The same limit in bytes of values. */
export const BUFFER_BYTES_MAX = 16_777_216;

/** What an event counts against the limit, besides its value. */
const EVENT_BYTES = 256;

/** What a watch message says about its position. */
export interface FeedMessage {
  readonly events: readonly WatchEvent[];
  /** The server has split the message: its last revision may continue in the next one. */
  readonly fragment: boolean;
}

/**
 * Buffers the events of one watch on their way from the server to the consumer, and knows where to
 * resume. No I/O.
 *
 * 1. `position` is the last revision whose events were all buffered or taken. It advances with the
 *    revision of an event, never with the one in the header of a message with events: while a watch
 *    catches up, the header has the store's revision, not that of the events.
 * 2. Events at or below `position` are repetitions, which some versions send, and are dropped.
 * 3. Batches hold whole revisions. Only a split message may end within a revision; then its last
 *    revision is held back until the rest has come.
 * 4. When the buffer is full, the watch is cancelled at the server, and a revision that was held
 *    back is dropped. Once the consumer has taken half of the buffer, the watch resumes at
 *    `position`.
 */
export class WatchFeed {
  readonly #batches: WatchBatch[] = [];
  /** Events of a split message whose revision may be incomplete. */
  #incomplete: WatchEvent[] = [];
  #events = 0;
  #bytes = 0;
  #position: Revision;

  constructor(after: Revision) {
    this.#position = after;
  }

  /** Everything up to here is buffered: a watch that was interrupted resumes here. */
  get position(): Revision {
    return this.#position;
  }

  get full(): boolean {
    return this.#events >= BUFFER_EVENTS_MAX || this.#bytes >= BUFFER_BYTES_MAX;
  }

  /** Whether enough was taken to let the server send again. */
  get drained(): boolean {
    return this.#events <= BUFFER_EVENTS_MAX / 2 && this.#bytes <= BUFFER_BYTES_MAX / 2;
  }

  accept({ events, fragment }: FeedMessage): void {
    for (const event of events)
      if (event.modRevision > this.#position) this.#incomplete.push(event);
    const last = this.#incomplete.at(-1);
    if (last === undefined) return;
    const cut = fragment
      ? this.#incomplete.findIndex(({ modRevision }) => modRevision === last.modRevision)
      : this.#incomplete.length;
    this.#release(this.#incomplete.splice(0, cut));
  }

  /** Accepts the server's statement that nothing else happened up to `revision`. */
  progress(revision: Revision): void {
    if (revision <= this.#position || this.#incomplete.length > 0) return;
    this.#position = revision;
    const last = this.#batches.at(-1);
    if (last !== undefined && last.events.length === 0) this.#batches.pop();
    this.#batches.push({ revision, events: [] });
  }

  /** Drops an incomplete revision, which the server will send again as a whole. */
  interrupt(): void {
    this.#incomplete = [];
  }

  /** The next batch; `undefined` if there is none. */
  take(): WatchBatch | undefined {
    const batch = this.#batches.shift();
    for (const event of batch?.events ?? []) {
      this.#events -= 1;
      this.#bytes -= weigh(event);
    }
    return batch;
  }

  #release(events: readonly WatchEvent[]): void {
    const last = events.at(-1);
    if (last === undefined) return;
    for (const event of events) {
      this.#events += 1;
      this.#bytes += weigh(event);
    }
    this.#position = last.modRevision;
    this.#batches.push({ revision: last.modRevision, events });
  }
}

function weigh(event: WatchEvent): number {
  return EVENT_BYTES + (event.type === "put" ? event.entry.value.byteLength : 0);
}
