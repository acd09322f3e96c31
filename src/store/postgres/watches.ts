import { holdProcess, releaseProcess } from "../../base/async/hold-process.ts";
import { inMicrotask } from "../../base/async/microtasks.ts";
import type { CancelTimer, Clock } from "../../base/time/clock.ts";
import type { Part } from "../part.ts";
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
import { HintTrust } from "./hint-trust.ts";
import { announcementIn, type Hint } from "./hints.ts";
import { Listener, type Notification } from "./listener.ts";
import { type Behind, type LogRead, logReadsFor } from "./log-reads.ts";
import { type OwnCommit, ownEvents } from "./own-events.ts";
import { RecentKeys } from "./recent-keys.ts";
import { RAISED } from "./sql/common.ts";
import { secretReadersSql } from "./sql/hints.ts";
import type { PostgresLocation } from "./url.ts";
import { asBase64, boundsOf, eventsIn } from "./wire.ts";

/** After this many revisions without a change of its range, a watch reports its position. */
const SILENT_REVISIONS_MAX = 1_000;
/** Pause after a failed read of the log. */
const AGAIN_MS = 250;
/** The listener stays for this long after the last watch, because the next one often follows. */
const KEEP_IDLE_MS = 10_000;
/**
 * How long a watch waits for a missing notification before it reads the log, and by how many
 * revisions it may fall behind meanwhile.
 */
const LATE_MAX = { ms: 100, revisions: 32 };
/** Stands for the server's newest revision, whichever that is. */
const NEWEST = Number.POSITIVE_INFINITY;
const NO_EVENTS: readonly WatchEvent[] = [];

interface WatchState {
  /** All changes of its range up to this revision were put into the watch's buffer. */
  position: Revision;
  /** It is catching up, and its consumer has not asked for the next batch yet. */
  awaitsConsumer: boolean;
  /** Whether the watch keeps the Node process alive. */
  readonly holdsProcess: boolean;
}

/**
 * # All watches of a PostgreSQL store
 *
 * A watch delivers the changes of a key range in order. The table `log` has a row for each
 * revision, and each watch has a *position* in it. Each commit sends a notification, usually with a
 * *hint*: a signed list of its keys (`hints.ts`). The hint decides how a watch gets past the
 * revision:
 *
 * - **The hint has no key of the range**: the watch moves on without a read, and so keeps ahead of
 *   compaction. This process's own commits need no hint for that.
 * - **The hint has the deletion or the new entry of each key in the range**: they are delivered
 *   without a read.
 * - **The hint only names a key in the range, or is invalid or absent**: the log is read at once.
 * - **The notification has not come**, but an answer or a later hint shows that the revision
 *   exists: it is usually on its way, so the log is read only after {@link LATE_MAX}.
 *
 * All triggers call `#scheduleCatchUp`. That runs *passes* over the watches until none is behind:
 * `#nextPass` follows the hints, and `#advance` reads the log for the rest.
 *
 * A lost notification only causes a delay. Every two seconds a *tick*, a periodic statement of this
 * or another process (`shared-ticks.ts`), reveals the newest revision. It also makes visible a
 * revision whose writer died before announcing it.
 *
 * Watches that keep up share one statement, in which the server selects their ranges
 * (`log-reads.ts`). A watch whose buffer is full stays behind until that has drained. A watch that
 * is far behind reads each batch only when its consumer asks, because a polling consumer leaves
 * after the first.
 *
 * - **The server restarts**: watches go on without a gap.
 * - **Revisions were lost** in a failover or restore: if this process had seen one of them, in any
 *   answer, all of its watches end with `HistoryLostError` (`continuity.ts`).
 * - **The server is unreachable**: watches wait without limit.
 */
export class Watches implements SubscriptionOwner {
  /** Called with the unverified stamp of a tick that has found the newest known revision. */
  onTick: (stamp: string) => void = () => {};
  readonly #database: Database;
  readonly #location: PostgresLocation;
  readonly #clock: Clock;
  readonly #states = new Map<Subscription, WatchState>();
  readonly #trust: HintTrust;
  readonly #recent: RecentKeys;
  /** The last commit of this process, until the next pass over the watches. */
  #ownCommit: OwnCommit | undefined;
  #listener: Listener | undefined;
  #cancelIdleTimer: CancelTimer = () => {};
  #cancelLateTimer: CancelTimer | undefined;
  /**
   * Watches below this revision read the log without waiting for a hint. The revision need not
   * exist. A pass resets this to 0, but only if some watch is able to read in it, because the value
   * may be the only trace of a commit without a hint.
   */
  #readUpTo: Revision = 0;
  #isCatchingUp = false;
  /** A read of the log has no answer yet. */
  #isQueryPending = false;
  #isClosed = false;

  constructor(database: Database, location: PostgresLocation, clock: Clock) {
    this.#database = database;
    this.#location = location;
    this.#clock = clock;
    this.#trust = new HintTrust(clock);
    this.#recent = new RecentKeys(this.#trust);
    database.statements.onLost = () => this.#listener?.renew();
    database.epochs.onLoss(({ error }) => {
      for (const watch of [...this.#states.keys()]) watch.fail(error);
    });
    database.onServer = () => {
      this.#listener?.renew();
      this.#recent.clear();
      this.#ownCommit = undefined;
      this.#scheduleCatchUp(NEWEST);
    };
    database.onRevision = (revision) => {
      const expectsHint = this.isListening && database.secret.cipher() !== undefined;
      this.#scheduleCatchUp(expectsHint ? 0 : revision);
    };
  }

  get count(): number {
    return this.#states.size;
  }

  /** Whether there are watches, or there have just been some. */
  get hasListener(): boolean {
    return this.#listener !== undefined;
  }

  get isListening(): boolean {
    return this.#listener?.isListening === true;
  }

  watch(range: KeyRange, { after, signal, background }: WatchOptions): Subscription {
    const watch = new Subscription(range, after, signal, this);
    if (this.#isClosed) watch.close(new StoreClosedError());
    if (watch.over || this.#isClosed) return watch;
    this.#states.set(watch, { position: after, awaitsConsumer: false, holdsProcess: !background });
    if (!background) holdProcess();
    this.#cancelIdleTimer();
    this.#listener ??= new Listener(this.#location, this.#clock, (notification) => {
      if (notification) this.#notified(notification);
      else this.#scheduleCatchUp(NEWEST);
    });
    this.#followDuringRead([watch]);
    const { seen } = this.#database;
    this.#scheduleCatchUp(after > seen ? NEWEST : seen);
    return watch;
  }

  /** Saves reading a durable revision that this process has written, where possible. */
  committed(applied: readonly Part[], revision: Revision, hint: Hint | undefined): void {
    if (this.#states.size > 0) this.#ownCommit = { revision, parts: applied };
    this.#noteRevision(revision, hint);
  }

  /** Called after this process has compacted the log: drops the hints of the removed revisions. */
  compacted(revision: Revision): void {
    this.#recent.forgetUpTo(revision);
  }

  /** Called when the consumer has made space in a buffer that was full. */
  drained(watch: Subscription): void {
    watch.paused = false;
    this.#scheduleCatchUp(this.#database.seen);
  }

  /** Called when the consumer has taken everything, and asks for more. */
  waiting(watch: Subscription): void {
    const state = this.#states.get(watch);
    if (!state?.awaitsConsumer) return;
    state.awaitsConsumer = false;
    this.#scheduleCatchUp(this.#database.seen);
  }

  /** Called when a watch has ended. */
  left(watch: Subscription): void {
    if (this.#states.get(watch)?.holdsProcess) releaseProcess();
    if (!this.#states.delete(watch) || this.#states.size > 0) return;
    this.#cancelIdleTimer = this.#clock.after(KEEP_IDLE_MS, () => this.#stopListening());
  }

  close(): void {
    this.#isClosed = true;
    for (const watch of [...this.#states.keys()]) watch.close(new StoreClosedError());
    this.#cancelIdleTimer();
    this.#cancelLateTimer?.();
    this.#stopListening();
  }

  #stopListening(): void {
    this.#listener?.close();
    this.#listener = undefined;
    this.#recent.clear();
  }

  #notified({ payload, backend }: Notification): void {
    const announced = announcementIn(payload);
    const { revision, signature, hint } = announced;
    if (this.#database.statements.awaitsCommitFrom(backend)) {
      // This is our own commit. Its answer is about to arrive, and may save the read (`committed`).
      if (hint === "") this.#readUpTo = Math.max(this.#readUpTo, revision);
      return;
    }
    if (hint === "" && revision >= this.#database.seen) this.onTick(signature);
    if (hint !== "" && this.#recent.has(revision)) return;
    const verified = this.#database.secret.cipher()?.read(announced);
    // A valid signature shows that the revision comes from the server that this process knows.
    if (verified) this.#database.note(revision);
    this.#noteRevision(revision, verified);
  }

  #noteRevision(revision: Revision, hint: Hint | undefined): void {
    if (hint) this.#recent.add(revision, hint);
    if (this.#isQueryPending) this.#followDuringRead(this.#states.keys());
    this.#scheduleCatchUp(hint ? 0 : revision);
  }

  /**
   * Schedules a pass in a microtask, so that several calls share it. Watches that hints cannot move
   * up to `wanted` then read the log at once; pass 0 to force no read.
   */
  #scheduleCatchUp(wanted: Revision): void {
    this.#readUpTo = Math.max(this.#readUpTo, wanted);
    if (this.#isCatchingUp || this.#states.size === 0) return;
    this.#isCatchingUp = true;
    inMicrotask(this.#catchUp);
  }

  readonly #catchUp = async (): Promise<void> => {
    try {
      for (let reads = this.#nextPass(); reads.length > 0; reads = this.#nextPass()) {
        for (const read of reads) await this.#advance(read);
      }
      this.#isCatchingUp = false;
    } catch {
      this.#isQueryPending = false;
      this.#readUpTo = NEWEST;
      this.#clock.after(AGAIN_MS, this.#catchUp);
    }
  };

  /** Moves the watches as far as hints allow, and returns the reads that are due. */
  #nextPass(): LogRead[] {
    const { seen } = this.#database;
    const wanted = this.#readUpTo;
    const behind: Behind[] = [];
    for (const [watch, state] of this.#states) {
      if (watch.paused || state.awaitsConsumer) continue;
      this.#followHints(watch, state);
      const { position } = state;
      if (watch.paused) continue;
      this.#readUpTo = 0;
      if (position < Math.max(seen, wanted)) behind.push({ watch, position });
    }
    this.#ownCommit = undefined;
    if (behind.length === 0) return [];
    const isDue = ({ watch, position }: Behind) =>
      position < Math.max(wanted, seen - LATE_MAX.revisions) ||
      this.#recent.needsRead(watch.range, position, seen);
    if (behind.some(isDue)) return logReadsFor(behind, seen);
    this.#awaitNotifications(seen);
    return [];
  }

  /**
   * While a read of the log is pending, moves watches on by hints, so that they do not wait for it.
   */
  #followDuringRead(watches: Iterable<Subscription>): void {
    if (!this.#isQueryPending) return;
    for (const watch of watches) {
      const state = this.#states.get(watch);
      if (state && !state.awaitsConsumer) this.#followHints(watch, state);
    }
  }

  #followHints(watch: Subscription, state: WatchState): void {
    let { position } = state;
    while (!watch.paused) {
      const events = this.#knownEvents(watch.range, position + 1);
      if (!events) break;
      position += 1;
      if (events.length > 0) moveTo(position, watch, state, events);
    }
    if (position > state.position) moveTo(position, watch, state, NO_EVENTS);
  }

  #knownEvents(range: KeyRange, revision: Revision): readonly WatchEvent[] | undefined {
    const own = this.#ownCommit;
    const hinted = this.#recent.eventsAt(range, revision);
    return hinted ?? (own?.revision === revision ? ownEvents(own, range) : undefined);
  }

  #awaitNotifications(until: Revision): void {
    this.#cancelLateTimer ??= this.#clock.after(LATE_MAX.ms, () => {
      this.#cancelLateTimer = undefined;
      this.#scheduleCatchUp(until);
    });
  }

  /**
   * Reads the log once for a group of watches, and delivers the changes. From time to time, the
   * statement also checks that no read-only role could forge hints (`hint-trust.ts`).
   */
  async #advance({ after, watches }: LogRead): Promise<void> {
    const { s, seen } = this.#database;
    const checksRoles = this.#trust.isDue;
    const roles = checksRoles ? `not exists (${secretReadersSql(s)})` : "null";
    const text = `select reached, newest, ${asBase64("events")}, ${roles}
      from ${s}.changes($1, $2)`;
    const values = [after, boundsOf(watches.map(({ range }) => range))];
    const columns = ["integer", "integer", "text?", "boolean?"] as const;
    const read = this.#database.read({ text, prepared: text, values, columns, isOnce: true });
    // The server checks only the position `after`, so an error ends only the watches that are
    // there.
    const first = () => watches.filter((watch) => this.#states.get(watch)?.position === after);
    const failed = (error: StoreError) =>
      checksRoles && this.#trust.failed(error) ? undefined : this.#fail(first(), error);
    this.#isQueryPending = true;
    const [row] = (await read.catch(failed)) ?? [];
    this.#isQueryPending = false;
    // A read may still succeed without the check, or for the watches at later positions.
    if (!row) return this.#scheduleCatchUp(NEWEST);
    const [reached, newest, changes, onlyWritersSign] = row;
    if (onlyWritersSign) this.#trust.checked(onlyWritersSign === "t");
    // If the answer may come from a new server, wait for the check that no writes were lost.
    const proof = this.#database.admit(Number(newest), seen);
    if (proof) await proof;
    const events = eventsIn(changes, "base64");
    for (const watch of watches) this.#deliver(watch, events, Number(reached), Number(newest));
    if (reached !== newest) this.#scheduleCatchUp(Number(newest));
  }

  #deliver(
    watch: Subscription,
    all: readonly WatchEvent[],
    reached: Revision,
    newest: Revision,
  ): void {
    const state = this.#states.get(watch);
    if (!state || reached <= state.position) return;
    const events = all.filter(
      ({ key, modRevision }) => modRevision > state.position && inRange(watch.range, key),
    );
    moveTo(reached, watch, state, events);
    if (events.length > 0) state.awaitsConsumer = reached < newest;
  }

  /** Handles a failed read. Rethrows a temporary error, for a retry; any other ends the watches. */
  #fail(watches: readonly Subscription[], error: StoreError): undefined {
    const isAhead = sqlStateOf(error.cause) === RAISED.ahead;
    if (isUnavailable(error) && !isAhead) throw error;
    const final = isAhead ? new HistoryLostError(`${error.message} Was it restored?`, 0) : error;
    for (const watch of watches) watch.fail(final);
  }
}

/**
 * Moves a watch to `position`, and buffers `events`, the changes of its range up to there. Without
 * events, the consumer is told of the progress only every {@link SILENT_REVISIONS_MAX} revisions.
 */
function moveTo(
  position: Revision,
  watch: Subscription,
  state: WatchState,
  events: readonly WatchEvent[],
): void {
  const { feed } = watch;
  state.position = position;
  if (events.length > 0) feed.accept({ events, fragment: false });
  else if (position - feed.position >= SILENT_REVISIONS_MAX) feed.progress(position);
  else return;
  watch.paused = feed.full;
  watch.wake();
}
