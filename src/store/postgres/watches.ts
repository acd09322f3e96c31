import {
  type CancelTimer,
  type Clock,
  holdProcess,
  releaseProcess,
} from "../../base/time/clock.ts";
import type { Part, Write } from "../part.ts";
import { inRange, type KeyRange } from "../range.ts";
import type { Revision, WatchEvent, WatchOptions } from "../store.ts";
import {
  HistoryLostError,
  isUnavailable,
  StoreClosedError,
  type StoreError,
} from "../store-errors.ts";
import { Subscription, type SubscriptionOwner } from "../watch-subscription.ts";
import type { Database } from "./database.ts";
import { sqlStateOf } from "./failure.ts";
import { Listener } from "./listener.ts";
import { RAISED } from "./sql/common.ts";
import { JUMP_MIN } from "./sql/writing.ts";
import type { PostgresLocation } from "./url.ts";
import { boundsOf, eventsIn } from "./wire.ts";

/** After this many revisions without a change of its range, a watch reports its position. */
const SILENT_REVISIONS_MAX = 1_000;
/** Pause after a failed read of the log. */
const AGAIN_MS = 250;
/** The listener stays for this long after the last watch, because the next one often follows. */
const KEEP_IDLE_MS = 10_000;

interface Place {
  /** Everything up to here is in the watch's buffer. */
  position: Revision;
  /** It is catching up, and its consumer has not asked for the next batch yet. */
  awaitsConsumer?: boolean;
  readonly holdsProcess: boolean;
}

/**
 * # All watches of a store
 *
 * A watch is a position in the log. Watches at the same position share one statement, in which the
 * server selects their ranges; since that moves all of them to the newest revision, one statement
 * serves all watches that keep up. A watch whose buffer is full stays behind until it has room.
 * One that is catching up reads a batch only when asked, because a poll leaves after the first.
 *
 * - **The server restarts**: watches go on without a gap.
 * - **Revisions were lost** in a failover or restore: if this process had seen one of them, in any
 *   answer, all of its watches end with `HistoryLostError`.
 * - **The server is away**: watches wait without limit.
 */
export class Watches implements SubscriptionOwner {
  readonly #database: Database;
  readonly #location: PostgresLocation;
  readonly #clock: Clock;
  readonly #places = new Map<Subscription, Place>();
  #listener: Listener | undefined;
  #cancelIdleTimer: CancelTimer = () => {};
  /** The last revision that was seen before a jump, while there were watches; it may be lost. */
  #doubted: Revision | undefined;
  /** Whether there may be revisions above `database.seen`. */
  #isStale = false;
  #isReading = false;
  #isClosed = false;

  constructor(database: Database, location: PostgresLocation, clock: Clock) {
    this.#database = database;
    this.#location = location;
    this.#clock = clock;
    database.statements.onLost = () => this.#listener?.renew();
    database.onRevision = (revision) => {
      const { seen } = database;
      // A jump starts from the revision that was restored, which may be below `seen`.
      if (this.#places.size > 0 && revision - seen >= JUMP_MIN / 2) this.#doubted ??= seen;
      this.#read();
    };
  }

  get count(): number {
    return this.#places.size;
  }

  watch(range: KeyRange, { after, signal, background }: WatchOptions): Subscription {
    const watch = new Subscription(range, after, signal, this);
    if (this.#isClosed) watch.close(new StoreClosedError());
    if (watch.over || this.#isClosed) return watch;
    this.#places.set(watch, { position: after, holdsProcess: !background });
    if (!background) holdProcess();
    this.#cancelIdleTimer();
    this.#listener ??= new Listener(this.#location, this.#clock, (announced) => {
      // Only a hint: any role may send a notification.
      if (announced && announced.revision <= this.#database.seen) return;
      // The answer may save the read, see `committed`.
      if (announced && this.#database.statements.awaitsCommitFrom(announced.backend)) return;
      this.#isStale = true;
      this.#read();
    });
    this.#isStale ||= after > this.#database.seen;
    this.#read();
    return watch;
  }

  /** Saves reading a durable revision that this process has written, if no watch is behind. */
  committed(applied: readonly Part[], revision: Revision): void {
    const watches = [...this.#places.keys()];
    if (watches.length === 0 || this.#isReading || this.#doubted !== undefined) return;
    for (const [watch, { position, awaitsConsumer }] of this.#places) {
      if (position !== revision - 1 || watch.paused || awaitsConsumer) return;
    }
    const isWatched = (key: string) => watches.some(({ range }) => inRange(range, key));
    const events = ownEvents(applied, revision, isWatched);
    if (!events) return;
    for (const watch of watches) this.#deliver(watch, events, revision, revision);
  }

  drained(watch: Subscription): void {
    watch.paused = false;
    this.#read();
  }

  waiting(watch: Subscription): void {
    const place = this.#places.get(watch);
    if (!place?.awaitsConsumer) return;
    place.awaitsConsumer = false;
    this.#read();
  }

  left(watch: Subscription): void {
    if (this.#places.get(watch)?.holdsProcess) releaseProcess();
    if (!this.#places.delete(watch) || this.#places.size > 0) return;
    this.#doubted = undefined;
    this.#cancelIdleTimer = this.#clock.after(KEEP_IDLE_MS, () => this.#stopListening());
  }

  close(): void {
    this.#isClosed = true;
    for (const watch of [...this.#places.keys()]) watch.close(new StoreClosedError());
    this.#cancelIdleTimer();
    this.#stopListening();
  }

  #stopListening(): void {
    this.#listener?.close();
    this.#listener = undefined;
  }

  /** Makes sure that the log is read, after what the current turn adds. */
  #read(): void {
    if (this.#isReading || this.#places.size === 0) return;
    this.#isReading = true;
    queueMicrotask(this.#catchUp);
  }

  readonly #catchUp = async (): Promise<void> => {
    try {
      for (let groups = this.#behind(); groups.size > 0; groups = this.#behind()) {
        await this.#checkDoubted();
        for (const [position, watches] of groups) await this.#advance(position, watches);
      }
      this.#isReading = false;
    } catch {
      this.#isStale = true;
      this.#clock.after(AGAIN_MS, this.#catchUp);
    }
  };

  /** The watches that may lack something, by position. */
  #behind(): Map<Revision, Subscription[]> {
    const groups = new Map<Revision, Subscription[]>();
    for (const [watch, { position, awaitsConsumer }] of this.#places) {
      if (watch.paused || awaitsConsumer) continue;
      if (position >= this.#database.seen && !this.#isStale) continue;
      const group = groups.get(position) ?? [];
      groups.set(position, group);
      group.push(watch);
    }
    this.#isStale = false;
    return groups;
  }

  async #checkDoubted(): Promise<void> {
    if (this.#doubted === undefined) return;
    const text = `select ${this.#database.s}.readable($1)`;
    const checked = this.#database.read({
      text,
      values: [this.#doubted],
      columns: ["integer"],
      isOnce: true,
    });
    await checked.catch((error) => this.#fail([...this.#places.keys()], error));
    this.#doubted = undefined;
  }

  async #advance(after: Revision, watches: readonly Subscription[]): Promise<void> {
    const text = `select * from ${this.#database.s}.changes($1, $2)`;
    const values = [after, boundsOf(watches.map(({ range }) => range))];
    const { seen } = this.#database;
    const columns = ["integer", "integer", "hex?"] as const;
    const read = this.#database.read({ text, prepared: text, values, columns, isOnce: true });
    const [row] = (await read.catch((error) => this.#fail(watches, error))) ?? [];
    if (!row) return;
    const [reached, newest, changes] = row;
    if (this.#database.note(newest) < seen) {
      // It was restored or made anew on a server whose clock is behind.
      this.#database.seen = Number(newest);
      const text = `The store is at revision ${newest}, below ${seen}. Was it restored?`;
      this.#fail([...this.#places.keys()], new HistoryLostError(text, 0));
    }
    await this.#checkDoubted();
    const events = eventsIn(changes);
    for (const watch of watches) this.#deliver(watch, events, Number(reached), Number(newest));
  }

  #deliver(
    watch: Subscription,
    all: readonly WatchEvent[],
    reached: Revision,
    newest: Revision,
  ): void {
    const place = this.#places.get(watch);
    if (!place) return;
    place.position = reached;
    const { feed, range } = watch;
    const events = all.filter(({ key }) => inRange(range, key));
    if (events.length > 0) feed.accept({ events, fragment: false });
    else if (reached - feed.position >= SILENT_REVISIONS_MAX) feed.progress(reached);
    else return;
    place.awaitsConsumer = events.length > 0 && reached < newest;
    watch.paused = feed.full;
    watch.wake();
  }

  /** Ends the watches with a final error, and throws any other. */
  #fail(watches: readonly Subscription[], error: StoreError): undefined {
    const isAhead = sqlStateOf(error.cause) === RAISED.ahead;
    if (isUnavailable(error) && !isAhead) throw error;
    const final = isAhead ? new HistoryLostError(`${error.message} Was it restored?`, 0) : error;
    for (const watch of watches) watch.fail(final);
  }
}

/**
 * The events of a revision that consists of these applied parts, for the keys that are watched.
 * `undefined` unless their guards prove each event, because only the log knows what a key held.
 */
function ownEvents(
  parts: readonly Part[],
  revision: Revision,
  isWatched: (key: string) => boolean,
): WatchEvent[] | undefined {
  const events: WatchEvent[] = [];
  for (const { guards, writes } of parts) {
    for (const write of writes) {
      if (!isWatched(write.key)) continue;
      const guard = guards.find(({ key }) => key === write.key);
      const event = guard && provenEvent(write, guard.is !== "absent", revision);
      if (!event) return undefined;
      events.push(event);
    }
  }
  return events;
}

function provenEvent(
  write: Write,
  existed: boolean,
  modRevision: Revision,
): WatchEvent | undefined {
  const { key } = write;
  if (write.op !== "put") return existed ? { type: "delete", key, modRevision } : undefined;
  if (existed) return undefined;
  const value = Buffer.from(write.value);
  const lease = write.lease !== undefined && { lease: write.lease };
  const entry = { key, value, createRevision: modRevision, modRevision, version: 1, ...lease };
  return { type: "put", key, modRevision, entry };
}
