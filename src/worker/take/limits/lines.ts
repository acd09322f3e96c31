/**
 * The lines in which tasks with limits wait, as one window from which a worker takes.
 *
 * Keyed lines take turns: after its turn, a line goes behind all that waited by then, so a
 * customer with 100,000 tasks does not delay one with ten. Lines with the same first key share
 * their turns; a `ready` limit sets the number of tasks per turn (`line-turns.ts`). Priority comes
 * before turns. A plain line, whose limits have neither a key nor `ready`, has the position of its
 * first task. Each kind has its own next task, and `alternation.ts` chooses between them.
 *
 * A line whose limit has no permit left is put aside until the limit may have one again. Other
 * lines that wait for the same limit stay behind it, in turn (`blocked-lines.ts`).
 *
 * A task that waits for a budget keeps its position (`budget-turns.ts`). One that costs more than
 * the whole budget is skipped, and read again when the budget is raised.
 *
 * Any number of lines get their turns. Beyond {@link NEAR_MAX}, only the position of a keyed line
 * is known until its turn comes (`far-lines.ts`). One turn of the event loop checks at most
 * {@link READS_MAX} lines, so that the process can do other work.
 *
 * Keyed lines of a large backlog begin with stubs (`stubs.ts`), and are read shortly before their
 * turn. If the turn comes first, the tasks behind such a line wait for its read.
 *
 * All workers of a queue see all lines; `turns/line-choice.ts` decides which worker takes what.
 */

import type { Clock } from "../../../base/time/clock.ts";
import { isTooLate, type ReadyEntry } from "../../../broker/moves/take.ts";
import { OrderedMap } from "../../../store/memory/ordered-map.ts";
import { afterKey, prefixRange } from "../../../store/range.ts";
import { MonotonicStore } from "../../../store/read-since.ts";
import type { Revision, WatchEvent } from "../../../store/store.ts";
import { lineRange, poolOf } from "../../../task/keys/limit-keys.ts";
import { readyLevel, readyOrder } from "../../../task/keys/ready-keys.ts";
import { openLimits } from "../../../task/records/index-entries.ts";
import type { LimitRecord } from "../../../task/records/limit-record.ts";
import { PickedEntries } from "../picked-entries.ts";
import { readReady } from "../read-ready.ts";
import { type FeedDeps, ReadyFeed } from "../ready-feed.ts";
import type { NextTask, TakingWindow } from "../taking-source.ts";
import {
  type ChosenTask,
  LineChoice,
  type LineChoiceDeps,
  type SharedLine,
} from "../turns/line-choice.ts";
import { BRIEF_MS } from "../turns/turns.ts";
import { Alternation, behindPlain } from "./alternation.ts";
import { ALL_ORDERS, BlockedLines } from "./blocked-lines.ts";
import { DrainedLines } from "./drained-lines.ts";
import { FarLines } from "./far-lines.ts";
import { LineAges } from "./line-ages.ts";
import type { LineHead } from "./line-heads.ts";
import { type LineName, LineTurns, placeAmongLines } from "./line-turns.ts";
import type { PermitView } from "./permit-view.ts";
import { LINES_AHEAD, StubReader } from "./stub-reader.ts";

/** Tasks known per line, at first and at most. */
const KNOWN_MIN = 8;
const KNOWN_MAX = 512;
/** Most lines whose first tasks are known. */
const NEAR_MAX = 20_000;
/** At least this many of them may have a task to take, even if all others wait for permits. */
const OPEN_MIN = 1_000;
/** Most far lines that are read at the same time. */
const COMING_MAX = 64;
/** Most lines checked in one turn of the event loop. */
const READS_MAX = 256;
/** Most lines whose turns are remembered before they are read. */
const SERVED_UNREAD_MAX = 20_000;
/** Most pools whose skipped tasks are remembered. */
const OVER_BUDGET_MAX = 20_000;
/** The longest that plain tasks wait for the read of a line with stubs, which may fail. */
const STUB_WAIT_MS = 1_000;

/** Context of {@link Lines}. */
export interface LinesDeps extends FeedDeps, LineChoiceDeps {
  readonly clock: Clock;
  readonly permits: PermitView;
}

interface Line extends LineName, SharedLine {
  /** The map that contains the line, and its key there. */
  at?: { readonly map: OrderedMap<Line>; readonly order: string } | undefined;
}

interface Next extends ChosenTask {
  readonly line: Line;
  readonly order: string;
}

/** The plain lines or the keyed ones. */
interface Kind {
  /** Lines that may have a task to take. */
  readonly open: OrderedMap<Line>;
  /** Lines that wait for a permit. */
  readonly aside: BlockedLines<Line>;
  next?: Next | "none" | undefined;
}

/** The lines of one queue. */
export class Lines implements TakingWindow {
  readonly alternation: Alternation;
  readonly #deps: LinesDeps;
  readonly #lines = new Map<string, Line>();
  readonly #turns: LineTurns;
  /** For each take under way, by its permits. */
  readonly #undoTurn = new WeakMap<object, () => void>();
  /** Kept here, because a line is forgotten with its window when its last task is picked. */
  readonly #picked = new PickedEntries();
  readonly #plain: Kind;
  readonly #keyed: Kind;
  readonly #ages = new LineAges();
  readonly #choice: LineChoice<Line>;
  readonly #low = new Set<Line>();
  readonly #drained: DrainedLines;
  readonly #far: FarLines<LineName>;
  readonly #stubs: StubReader<Line>;
  /**
   * The line with stubs whose turn has come, and the monotonic time until which others wait. That
   * counts from its read, which a full worker begins only when it has a slot again.
   */
  #awaited: { readonly line: Line; until?: number } | undefined;
  #keyedTakes = 0;
  /** Lines that were far, and are being read. */
  readonly #coming = new Set<Line>();
  /** By pool: the limit of the cheapest task that was skipped. */
  readonly #overBudget = new Map<string, LimitRecord>();
  /** Lines from before {@link restart} that are yet to be read again, with their events since. */
  readonly #outdated = new Map<Line, WatchEvent[]>();
  /** Lines from which a task was taken before they were read. */
  readonly #servedUnread = new Set<string>();
  /** Refuses reads that are older than an event, because they would hide its task for good. */
  #store: MonotonicStore;
  #isReading = false;

  constructor(deps: LinesDeps) {
    this.#deps = deps;
    this.#store = new MonotonicStore(deps.store, 0);
    const changed = () => {
      this.#reconsider();
      deps.changed();
    };
    const createKind = (other: () => Kind): Kind => ({
      open: new OrderedMap(),
      aside: new BlockedLines(deps.clock, (due = []) => {
        // Otherwise the kind whose timer fires first would get every start of a shared rate.
        for (const pool of due) other().aside.room(pool);
        changed();
      }),
    });
    this.#plain = createKind(() => this.#keyed);
    this.#keyed = createKind(() => this.#plain);
    this.alternation = new Alternation({
      keyed: () => this.#nextKeyed(),
      oldestIn: (level) => this.#ages.oldestIn(level),
      isPlainBlocked: () => this.#plain.aside.isShort,
    });
    this.#choice = new LineChoice(deps);
    this.#drained = new DrainedLines(deps.clock, deps.turns);
    this.#far = new FarLines(deps.clock, changed);
    this.#stubs = new StubReader<Line>({
      clock: deps.clock,
      lineAt: (key) => this.#lines.get(key),
      mayStart: (head) => this.#mayStart(head),
      isListing: () => this.#isReading,
      replaced: (line, gone) => {
        // Other workers have taken them, and the events are still under way.
        for (const stub of gone) this.#turns.had(line, limitsOf(stub));
        this.#file(line);
        deps.changed();
      },
    });
    this.#turns = new LineTurns(deps.runtime, (limit) => deps.permits.numberOf(limit));
  }

  get size(): number {
    return this.#openCount + this.#plain.aside.freed + this.#keyed.aside.freed;
  }

  get #openCount(): number {
    return this.#plain.open.size + this.#keyed.open.size;
  }

  get ordinary(): number {
    const { head } = this;
    return head && !head.position.idle ? Math.max(1, this.#openCount) : 0;
  }

  get head(): ReadyEntry | undefined {
    return this.#find()?.entry;
  }

  get headOrder(): string | undefined {
    const next = this.#find();
    return next?.line.isKeyed ? behindPlain(readyLevel(next.order)) : next?.order;
  }

  get isHeadOfOthers(): boolean {
    return this.#find()?.turn.isFirst === false;
  }

  claimAbove(level: string | undefined): boolean {
    for (let line = this.#choice.claimAbove(level); line; line = this.#choice.claimAbove(level)) {
      this.#file(line);
      const next = this.#find();
      // Otherwise the line has lost its permit meanwhile.
      if (next && (level === undefined || next.order < level)) return true;
    }
    return false;
  }

  /** Unread tasks count as starting later, except those of {@link DrainedLines} and stubs. */
  get knownBefore(): string | undefined {
    const drained = this.#drained.firstUnread();
    const order = this.#awaitedOrder;
    const until = this.#awaited?.until;
    const isOver = until !== undefined && until <= this.#deps.clock.monotonic();
    if (order === undefined || isOver) return drained;
    if (until !== undefined) this.#deps.turns.wakeAt(until);
    const oldest = this.#ages.oldestIn(readyLevel(order)) ?? order;
    return drained !== undefined && drained < oldest ? drained : oldest;
  }

  /** The position of the next keyed line, if it has yet to be read. */
  get #awaitedOrder(): string | undefined {
    const line = this.#awaited?.line;
    const isNext = line && this.#stubs.has(line) && line === firstLine(this.#keyed);
    return isNext ? line.at?.order : undefined;
  }

  /** Removes and returns the next task, with the permits that it needs. */
  takeHead(): ReadyEntry | undefined {
    return this.#take(this.#find());
  }

  #take(next: Next | undefined): ReadyEntry | undefined {
    // If the permits are gone by now, another task is next.
    this.#reconsider();
    if (next?.line.isKeyed) {
      this.#keyedTakes += 1;
      this.#stubs.noteTake();
      if (this.#keyedTakes % (LINES_AHEAD / 4) === 0) this.#readAhead();
    }
    const permits = next && this.#deps.permits.reserve(limitsOf(next.entry), next.entry);
    if (!permits) return undefined;
    const { line, entry } = next;
    const { window } = line.feed;
    window.takeAt(window.entries.indexOf(entry));
    this.#picked.add(entry);
    this.#drained.takenFrom(line);
    this.#undoTurn.set(permits, this.#turns.tries(line, limitsOf(entry)));
    this.#file(line);
    const { key, modRevision, record, bytes, position } = entry;
    return { key, modRevision, record, bytes, position, permits };
  }

  /** Puts back a task that was not taken. Its line has not had its turn. */
  putBack({ permits, ...entry }: ReadyEntry): void {
    this.#deps.permits.release(permits);
    if (this.#picked.wasDeleted(entry)) return;
    if (permits) this.#undoTurn.get(permits)?.();
    if (this.#isFar(entry.key)) return;
    const known = this.#lines.get(lineRange(entry.key).start);
    const line = known ?? this.#lineOf(entry.key, entry);
    if (!line) return;
    // The line was forgotten when this task was removed, because nothing else was in it.
    if (!known) this.#noteEmpty(line);
    line.feed.window.restore(entry);
    this.#file(line);
  }

  /** Forgets a task that was removed but is not for this worker. */
  pass({ permits }: ReadyEntry): void {
    this.#deps.permits.release(permits);
  }

  waitsFor(pool: string): boolean {
    return (
      this.#plain.aside.waitsFor(pool) ||
      this.#keyed.aside.waitsFor(pool) ||
      this.#far.waitsFor(pool)
    );
  }

  mayNeed(pool: string): boolean {
    return !this.#areAllBlocked || this.waitsFor(pool);
  }

  onlyHeadFor(pool: string): ReadyEntry | undefined {
    if (!this.#areAllBlocked || this.#far.waitsFor(pool)) return undefined;
    const line = this.#onlyLineFor(pool);
    return line && !this.#stubs.has(line) ? line.feed.window.head : undefined;
  }

  hasRivalOf({ key }: ReadyEntry, pool: string): boolean {
    // This puts new lines aside.
    this.#find();
    const own = this.#lines.get(lineRange(key).start);
    if ((own?.feed.window.head?.key ?? key) < key) return true;
    return this.waitsFor(pool) && !(own && this.#onlyLineFor(pool) === own);
  }

  /** The near line that waits for this pool, if it is the only one. */
  #onlyLineFor(pool: string): Line | undefined {
    const [kind, other] = [this.#plain, this.#keyed].filter(({ aside }) => aside.waitsFor(pool));
    return other ? undefined : kind?.aside.only(pool);
  }

  /** Whether all lines have been read and checked, and this worker can start none of them. */
  get #areAllBlocked(): boolean {
    return !this.#isReading && !this.#find() && this.size === 0;
  }

  get lacksPermit(): boolean {
    return this.#plain.aside.isShort || this.#keyed.aside.isShort;
  }

  /** The limits of tasks that are not idle and wait for a permit of this pool, plain ones first. */
  *neededOf(pool: string): Iterable<readonly LimitRecord[]> {
    for (const { aside } of [this.#plain, this.#keyed]) {
      for (const line of aside.ordinary(pool)) {
        // No idle task is stopped for a stub: its task may have expired, or be unknown here.
        if (this.#stubs.want(line)) this.#deps.changed();
        if (this.#stubs.has(line)) return;
        const { entries, ordinary } = line.feed.window;
        for (let at = 0; at < ordinary; at += 1) yield limitsOf(entries[at] as ReadyEntry);
      }
    }
  }

  *awaitingTurn(): Iterable<readonly LimitRecord[]> {
    for (const [{ lacked }, { entry }] of this.#choice.left) {
      if (lacked !== undefined && !entry.position.idle) yield limitsOf(entry);
    }
  }

  /** Reads more of long lines of which little is known, and reads lines that come near. */
  refill(): readonly Promise<void>[] {
    for (const line of this.#choice.due()) this.#file(line);
    this.#bringNear();
    const low = [...this.#low];
    this.#low.clear();
    this.#drained.reading();
    this.#beginWait();
    const refills = low.map(async (line) => {
      line.feed.window.grow(Math.min(KNOWN_MAX, 2 * line.feed.window.capacity));
      try {
        await line.feed.refill();
      } catch (error) {
        if (this.#lines.get(line.key) === line) this.#low.add(line);
        throw error;
      }
    });
    return [...refills, ...this.#stubs.read(this.#store)];
  }

  /**
   * Notes that all lines are being read, and watched after this revision. Known lines stay in use.
   * Until {@link allRead}, there may be others.
   */
  restart(after: Revision): void {
    this.#choice.watchedFrom ||= after;
    this.#store = new MonotonicStore(this.#deps.store, after);
    this.#isReading = true;
    this.#overBudget.clear();
    for (const line of this.#lines.values()) this.#outdated.set(line, []);
  }

  /** Notes that every line that existed at {@link restart} was read. */
  allRead(): void {
    this.#isReading = false;
    this.#servedUnread.clear();
    if (this.#outdated.size === 0) return;
    for (const line of this.#outdated.keys()) this.#renew(line, { entries: [], rest: 0 });
    this.#deps.changed();
  }

  /** Adds the head of a line. */
  read(read: LineHead): void {
    const [first] = read.entries;
    if (!first || this.#isFar(first.key)) return;
    const known = this.#lines.get(lineRange(first.key).start);
    if (known && this.#outdated.has(known)) {
      this.#renew(known, read);
      return;
    }
    const head = read.stubs?.[0] ?? readReady(first);
    const line = known ?? this.#lineOf(first.key, head);
    if (!line) {
      // A damaged entry must not hide the tasks behind it.
      this.read({ entries: read.entries.slice(1), rest: read.rest });
      return;
    }
    if (head) this.#turns.found(line, head.position.sequence, read.entries.length);
    if (this.#servedUnread.delete(line.key)) this.#turns.had(line, head && limitsOf(head));
    // A line that got a new task meanwhile is known already, and read by its feed.
    if (!known) this.#fill(line, read, head);
    this.#file(line);
  }

  /** Applies an event of the watch. */
  apply(event: WatchEvent): void {
    this.#store.saw(event.modRevision);
    const { start } = lineRange(event.key);
    const known = this.#lines.get(start);
    if (known) this.#outdated.get(known)?.push(event);
    if (event.type === "delete") {
      this.#applyDeletion(event, start);
      return;
    }
    if (this.#isFar(event.key)) return;
    const entry = known ? undefined : readReady(event.entry);
    const line = known ?? this.#lineOf(event.key, entry);
    if (!line) return;
    if (!known) this.#noteEmpty(line);
    line.feed.insert(event.entry, entry);
    this.#file(line);
  }

  /** Notes that a pool may have a permit again; `undefined`: any pool. */
  room(pool: string | undefined): boolean {
    const blocked = [this.#plain.aside, this.#keyed.aside, this.#far];
    const waited = blocked.map((lines) => lines.room(pool)).includes(true);
    if (waited || pool === undefined) this.#reconsider();
    return waited;
  }

  /** Whether a budget may have been raised to the cost of a skipped task. */
  get missesTasks(): boolean {
    if (this.#overBudget.size >= OVER_BUDGET_MAX) return true;
    return [...this.#overBudget.values()].some((limit) => !this.#deps.permits.isOverBudget(limit));
  }

  /** Checks all blocked lines again, which sets their timers by the current time. */
  resetTimers(): void {
    this.end();
    if (this.room(undefined)) this.#deps.changed();
  }

  /** Cancels all pending work. */
  end(): void {
    this.#plain.aside.end();
    this.#keyed.aside.end();
    this.#far.end();
  }

  /** A deletion that is not this worker's take counts as a turn, even if its task was not known. */
  #applyDeletion({ key, modRevision }: WatchEvent, start: string): void {
    const line = this.#lines.get(start);
    const gone = line?.feed.window.remove(key, modRevision);
    this.#picked.deleted(key, modRevision);
    this.#deps.permits.deleted(key, gone);
    if (!line) {
      const far = this.#far.get(start);
      if (far) this.#turns.had(far);
      else if (this.#isReading && this.#servedUnread.size < SERVED_UNREAD_MAX) {
        this.#servedUnread.add(start);
      }
      return;
    }
    const { head, horizon } = line.feed.window;
    const task = gone ?? (key >= horizon ? head : undefined);
    if (!task) return;
    if (gone) {
      this.#choice.takenByOther(line, modRevision);
      this.#drained.takenFrom(line);
    }
    const hasPeer = this.#deps.turns.hasPeerFor(task);
    if (!gone && !hasPeer) return;
    this.#turns.hadElsewhere(line, limitsOf(task), hasPeer ? this.#keyed.open.size - 1 : 0);
    this.#file(line);
  }

  #kindOf({ isKeyed }: Line): Kind {
    return isKeyed ? this.#keyed : this.#plain;
  }

  /** Forgets which tasks are next. */
  #reconsider(): void {
    this.#plain.next = undefined;
    this.#keyed.next = undefined;
  }

  /** The next task; within a priority, the plain one. */
  #find(): Next | undefined {
    const plain = this.#nextOf(this.#plain);
    const keyed = this.#nextOf(this.#keyed);
    if (!plain) return keyed;
    // A line that has yet to be checked may need the same permit more urgently.
    const order = keyed?.order ?? firstLine(this.#keyed)?.at?.order;
    return order !== undefined && order < readyLevel(plain.order) ? keyed : plain;
  }

  #nextKeyed(): NextTask | undefined {
    const next = this.#nextOf(this.#keyed);
    if (!next) return undefined;
    return {
      head: next.entry,
      headOrder: next.order,
      isHeadOfOthers: !next.turn.isFirst,
      takeHead: () => this.#take(next),
      putBack: (entry) => this.putBack(entry),
      pass: (entry) => this.pass(entry),
      claimAbove: (level) => this.claimAbove(level),
    };
  }

  #nextOf(kind: Kind): Next | undefined {
    kind.next ??= this.#check(kind) ?? "none";
    return kind.next === "none" ? undefined : kind.next;
  }

  #check(kind: Kind): Next | undefined {
    if (!this.#deps.permits.known) return undefined;
    for (let looks = 0; looks < READS_MAX; looks += 1) {
      const line = firstLine(kind);
      if (!line) return undefined;
      const { head } = line.feed.window;
      const order = this.#orderOf(line);
      if (!head || order !== line.at?.order || this.#turns.skips(line)) this.#file(line);
      else if (isTooLate(head, this.#deps.clock.now())) {
        line.feed.window.takeHead();
        this.#file(line);
      } else if (!this.#skipOverBudget(line, head)) {
        if (this.#stubs.has(line) && this.#mayStart(head)) {
          if (this.#putBehindLeft(line, order, head)) continue;
          this.#awaitRead(line);
          return undefined;
        }
        const obstacle = this.#deps.permits.obstacle(limitsOf(head), head);
        // Its rate limit has got a permit since the check above.
        if (!obstacle && this.#stubs.has(line)) continue;
        const chosen = obstacle ? undefined : this.#choice.choose(line, head);
        if (chosen) return { line, order, entry: chosen.entry, turn: chosen.turn };
        if (obstacle?.budget) this.#deps.permits.waits(limitsOf(head), head, obstacle);
        if (obstacle) this.#putAside(line, this.#orderOf(line), obstacle);
        else this.#leaveToOthers(line, order, head);
      }
    }
    this.#deps.clock.nextTurn(() => {
      this.#reconsider();
      this.#deps.changed();
    });
    return undefined;
  }

  /** Only a stored number holds back a stub: without one, each task brings its own. */
  #mayStart(stub: ReadyEntry): boolean {
    const { permits } = this.#deps;
    const stored = limitsOf(stub).filter((limit) => permits.numberOf(limit) !== limit);
    return !permits.obstacle(stored, stub);
  }

  #awaitRead(line: Line): void {
    if (this.#awaited?.line !== line) this.#awaited = { line };
    if (this.#stubs.isReading(line)) this.#beginWait();
    if (!this.#stubs.want(line)) return;
    this.#readAhead();
    this.#deps.changed();
  }

  #beginWait(): void {
    const awaited = this.#awaited;
    if (!awaited || awaited.until !== undefined) return;
    awaited.until = this.#deps.clock.monotonic() + STUB_WAIT_MS;
    this.#deps.turns.wakeAt(awaited.until);
  }

  #readAhead(): void {
    this.#stubs.wantFirst(this.#keyed.open.within(ALL_ORDERS));
    this.#stubs.wantFirst(this.#keyed.aside.upcoming());
  }

  /**
   * Puts a line aside for a moment if those that are left to other workers will use up a limit that
   * it shares. Otherwise this worker would read every line, only to leave it too.
   */
  #putBehindLeft(line: Line, order: string, head: ReadyEntry): boolean {
    const pool = this.#choice.usedUpByLeft(limitsOf(head));
    if (pool === undefined) return false;
    this.#putAside(line, order, { pool, until: this.#deps.clock.now() + BRIEF_MS });
    return true;
  }

  /** Skips the head of a line if it costs more than a whole budget. Returns whether it did. */
  #skipOverBudget(line: Line, head: ReadyEntry): boolean {
    const limit = limitsOf(head).find((each) => this.#deps.permits.isOverBudget(each));
    if (!limit) return false;
    const { cost = Number.POSITIVE_INFINITY } = this.#overBudget.get(poolOf(limit)) ?? {};
    const hasRoom = this.#overBudget.size < OVER_BUDGET_MAX;
    if (hasRoom && (limit.cost ?? 0) < cost) this.#overBudget.set(poolOf(limit), limit);
    line.feed.window.takeHead();
    this.#file(line);
    return true;
  }

  /** The position of a line: that of its first task, or that of its last turn if later. */
  #orderOf(line: Line): string {
    const { head, headOrder = "" } = line.feed.window;
    const rank = head && line.isKeyed ? this.#deps.permits.rankOf(head) : undefined;
    return rank === undefined ? placeAmongLines(headOrder, line) : `${rank}${line.mark}`;
  }

  #putAside(line: Line, order: string, { pool, until }: { pool: string; until: number }): void {
    this.#leave(line);
    line.wasBlocked = true;
    line.lacked = pool;
    const { aside } = this.#kindOf(line);
    const isFar = line.isKeyed && this.#lines.size > NEAR_MAX;
    if (isFar) this.#moveAway(line, order, pool);
    else line.at = { map: aside.put(pool, order, line), order };
    if (!Number.isFinite(until)) return;
    const ms = Math.max(1, until - this.#deps.clock.now());
    (isFar ? this.#far : aside).wakeAt(pool, until, ms);
  }

  /** The lines that wait behind it for the same permits are left with it, for a moment. */
  #leaveToOthers(line: Line, order: string, head: ReadyEntry): void {
    this.#leave(line);
    const pool = this.#choice.contestedPool(line, head);
    if (pool === undefined) return;
    const { aside } = this.#kindOf(line);
    line.at = { map: aside.put(pool, order, line), order };
    aside.wakeAt(pool, this.#deps.clock.now() + BRIEF_MS, BRIEF_MS);
  }

  /** Forgets everything about a line except its position. */
  #moveAway(line: Line, order: string, pool?: string): void {
    this.#forget(line);
    const { key, mark, group, turn, isKeyed } = line;
    this.#far.put(order, { key, mark, group, turn, isKeyed }, pool);
  }

  /** Starts to read far lines whose turn has come, or for which there is room. */
  #bringNear(): void {
    if (this.#far.firstOrder === undefined) return;
    const next = this.#nextOf(this.#keyed)?.order ?? this.#awaitedOrder;
    while (this.#coming.size < COMING_MAX) {
      const order = this.#far.firstOrder;
      const isNext = order !== undefined && (next === undefined || order < next);
      const line = isNext || this.#lines.size < NEAR_MAX / 2 ? this.#far.takeFirst() : undefined;
      if (!line) return;
      const near = this.#hold(line);
      this.#coming.add(near);
      this.#low.add(near);
    }
  }

  /** Whether only the position of this key's line is known; its task may move it forward. */
  #isFar(key: string): boolean {
    const { start } = lineRange(key);
    const line = this.#far.get(start);
    if (!line) return false;
    this.#far.sooner(start, placeAmongLines(readyOrder(key), line));
    this.#ages.add(line, readyOrder(key));
    return true;
  }

  /** Moves a line to where it belongs; an empty one is forgotten. */
  #file(line: Line): void {
    const kind = this.#kindOf(line);
    kind.next = undefined;
    this.#leave(line);
    this.#choice.forget(line);
    this.#coming.delete(line);
    const { feed } = line;
    if (!feed.window.head) this.#ages.delete(line);
    if (feed.window.size === 0 && feed.window.complete) {
      this.#forget(line);
      this.#turns.end(line);
      return;
    }
    if (feed.isLow) this.#low.add(line);
    if (!feed.window.head) {
      // If its known tasks were all skipped, no take will ask for the next ones.
      this.#deps.changed();
      return;
    }
    const order = this.#orderOf(line);
    kind.open.set(order, line);
    line.at = { map: kind.open, order };
    if (!line.isKeyed) return;
    this.#ages.set(line, readyOrder(feed.window.head.key));
    const [last, furthest] = kind.open.last ?? [];
    const isFull = this.#lines.size > NEAR_MAX && kind.open.size > OPEN_MIN;
    if (isFull && last !== undefined && furthest) this.#moveAway(furthest, last);
  }

  /** A line that was not known was empty, unless it has yet to be read. */
  #noteEmpty({ feed: { window } }: Line): void {
    if (!this.#isReading) window.extend(window.range.end);
  }

  #leave(line: Line): void {
    line.at?.map.delete(line.at.order);
    line.at = undefined;
  }

  /** Forgets the tasks of a line, but not its turn. */
  #forget(line: Line): void {
    this.#leave(line);
    this.#choice.forget(line);
    this.#low.delete(line);
    this.#coming.delete(line);
    this.#outdated.delete(line);
    this.#drained.delete(line);
    this.#stubs.delete(line);
    this.#lines.delete(line.key);
  }

  /** Fills an empty line. `first` is the first entry, if that was decoded already. */
  #fill(line: Line, { entries, rest, stubs, neighbours }: LineHead, first?: ReadyEntry): void {
    const { feed } = line;
    const last = entries.at(-1);
    feed.window.extend(rest === 0 || !last ? feed.window.range.end : afterKey(last.key), rest);
    if (stubs) {
      for (const stub of stubs) feed.window.insert(stub);
      this.#stubs.add(line, neighbours);
      return;
    }
    for (const entry of entries) feed.insert(entry, entry.key === first?.key ? first : undefined);
  }

  /** Replaces the tasks of an outdated line with those that were read. */
  #renew(old: Line, read: LineHead): void {
    const events = this.#outdated.get(old) ?? [];
    const { head } = old.feed.window;
    const [first] = read.entries;
    // Another worker has taken it unseen.
    if (head && first && head.key < first.key) this.#turns.had(old, limitsOf(head));
    this.#forget(old);
    const line = this.#hold(old);
    this.#fill(line, read);
    for (const event of events) line.feed.apply(event);
    this.#file(line);
  }

  /** A new line for an entry that was read; `undefined` if the entry is damaged. */
  #lineOf(key: string, entry: ReadyEntry | undefined): Line | undefined {
    const name = entry && this.#turns.begin(lineRange(key).start, limitsOf(entry));
    return name && this.#hold(name);
  }

  #hold(name: LineName): Line {
    const store = this.#store;
    const { knows } = this.#deps;
    const changed = () => {
      this.#drained.delete(line);
      // It may have been forgotten during the read.
      if (this.#lines.get(line.key) === line) this.#file(line);
      this.#deps.changed();
    };
    const feed = new ReadyFeed({ store, knows, changed }, prefixRange(name.key), KNOWN_MIN);
    feed.restart();
    const { key, mark, group, turn, isKeyed } = name;
    const line: Line = { key, mark, group, turn, isKeyed, feed, at: undefined };
    this.#lines.set(line.key, line);
    return line;
  }
}

/** The first line among those that may have a task to take. */
function firstLine({ open: { first }, aside: { first: freed } }: Kind): Line | undefined {
  return (freed && !(first && first[0] <= freed[0]) ? freed : first)?.[1];
}

/** The limits of which a task still needs permits. */
function limitsOf({ record }: ReadyEntry): readonly LimitRecord[] {
  return openLimits(record, record);
}
