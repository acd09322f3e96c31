/**
 * With `ctx.run(…, { streams: true })`, a workflow *shows* a child's stream to its own readers.
 * This file produces the children's events for one reader. `stream-reader.ts` reads the workflow's
 * own entries; it calls `before` ahead of each of them, and `rest` once it has caught up.
 *
 * Each task in the tree has a *log*, a buffer of its entries. Each event has a *position*, a
 * sortable string that begins with its revision. The merge repeatedly takes the lowest position
 * among all logs, and reads a page from the store when that log's buffer is empty. Events are
 * yielded only up to a revision at which all tasks are known, from a read or from the watch. So a
 * single position in the reader's cursor says how far it has got in any number of children.
 *
 * A *part* is the chunks of one piece of work, such as a step's try, and a *reset* tells the reader
 * to drop a part. A *link* is the record by which a parent shows a child. A task is *stale* when
 * its cached records must be read again.
 */
import { digestOf } from "../base/values/digest.ts";
import type { Entry, Revision } from "../store/store.ts";
import type { StreamEvent } from "../task/define/stream.ts";
import { TaskNotFoundError } from "../task/failure.ts";
import {
  parseStreamEntryKey,
  revisionText,
  shiftedOffset,
  streamEntriesRange,
  streamHeadKey,
  taskOfStreamKey,
} from "../task/keys/stream-keys.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { type RetryingRead, ShownTask } from "../task/steps/shown-tasks.ts";
import { readStreamHead } from "../task/steps/stream-records.ts";
import { eventsAt, type Gap, type Hiding, type ShownLog, type ShownReset } from "./shown-log.ts";
import { ShownLogs } from "./shown-logs.ts";
import { wasStored } from "./stored-offset.ts";
import type { StreamCursor } from "./stream-cursor.ts";

/** Divided among the logs to get a page size: the more logs hold entries, the smaller a page. */
const BUFFERED_ENTRIES_BUDGET = 64;

type Events = AsyncGenerator<StreamEvent, void>;

/** Dependencies of a {@link ShownReading}. */
export interface ShownDeps {
  readonly withRetry: RetryingRead;
  readonly cursor: StreamCursor;
  /** Decodes the chunks of an entry. */
  valuesIn(entry: Entry): Promise<readonly unknown[]>;
}

/** The children's events, for one iteration over a stream. */
export class ShownReading {
  readonly #deps: ShownDeps;
  readonly #name: string;
  readonly #root: ShownLog;
  /** The position at which the reader began; "" if it reads from the start. */
  readonly #resumedAt: string;
  /** The ids of the parts of which chunks were yielded. */
  readonly #yieldedParts = new Set<string>();
  readonly #logs: ShownLogs;
  /** The parts whose records the watch has brought since the last refresh. */
  readonly #changedParts: { readonly log: ShownLog; readonly part: string }[] = [];
  /** The resets to deliver because a link was reset. Latest first, so `pop` gives the next one. */
  #resets: ShownReset[] = [];
  /** Ranges of positions ahead in which entries were deleted. */
  #gaps: Gap[] = [];
  /** Stored resets ahead, whose parts' chunks are already being skipped. Latest first. */
  #hidings: Hiding[] = [];
  /**
   * The positions in a resuming reader's cursor. The first refresh checks that the store still has
   * their events, which a restore may have lost.
   */
  readonly #unverifiedPositions: string[];
  /** Every change up to this revision has been applied, or has marked its task as stale. */
  #knownUpTo: Revision = 0;

  constructor(deps: ShownDeps, task: StoredTask, name: string) {
    this.#deps = deps;
    this.#name = name;
    this.#logs = new ShownLogs(new ShownTask(task.id, task), name);
    this.#root = this.#logs.root;
    this.#resumedAt = deps.cursor.position;
    this.#unverifiedPositions = [deps.cursor.position, deps.cursor.positionAhead];
  }

  /**
   * Accepts the entries that the watch has delivered since the last call. The watch has missed
   * nothing after the revision `since`.
   */
  add(entries: readonly Entry[], since: Revision): void {
    if (this.#knownUpTo < since) this.#markMissed(since);
    for (const entry of entries) {
      this.#knownUpTo = Math.max(this.#knownUpTo, entry.modRevision);
      for (const log of this.#logs.ofTask(taskOfStreamKey(entry.key))) this.#addTo(log, entry);
    }
  }

  /** Yields the children's events that sort before this entry of the workflow's own stream. */
  async *before({ key, modRevision }: Entry, since: Revision): Events {
    if (this.#knownUpTo < modRevision) this.#markMissed(since);
    yield* this.#eventsUntil(this.#root.positionOf(modRevision, parseStreamEntryKey(key).offset));
  }

  /**
   * Yields the remaining known events, once the reader has all of the workflow's own entries up to
   * `since`. If the workflow has ended, `endedAt` is that revision, and later events are left out.
   */
  async *rest(since: Revision, endedAt: Revision | undefined): Events {
    if (this.#knownUpTo < since || endedAt) this.#markMissed(Math.max(this.#knownUpTo, since));
    yield* this.#eventsUntil(revisionText((endedAt ?? this.#knownUpTo) + 1));
  }

  /** Applies a watched entry, which is either a record about the task's streams or stream data. */
  #addTo(log: ShownLog, entry: Entry): void {
    const { prefix } = log.of;
    if (prefix === undefined) log.of.markStale();
    else if (entry.key.startsWith(streamHeadKey(prefix))) {
      const part = log.of.apply(entry);
      if (part !== undefined) this.#changedParts.push({ log, part });
    } else if (log !== this.#root && !log.hasMore && !log.of.isStale && !log.ends) {
      if (entry.key.startsWith(streamEntriesRange(prefix, this.#name).start)) log.add(entry);
      this.#logs.moved(log);
    }
  }

  /** Changes up to `revision` may have been missed, so marks all incomplete tasks as stale. */
  #markMissed(revision: Revision): void {
    this.#knownUpTo = revision;
    for (const { of: task } of this.#logs.all) if (!task.isComplete) task.markStale();
    this.#root.of.markStale();
  }

  /** The merge loop: yields chunks and resets in order, up to the position `end`. */
  async *#eventsUntil(end: string): Events {
    for (;;) {
      if (this.#root.of.hasStale || this.#changedParts.length > 0) await this.#refresh();
      const reset = this.#resets.at(-1);
      const position = reset && reset.position < end ? reset.position : end;
      const lowest = this.#logs.first;
      const first = lowest && lowest.next < position ? lowest : undefined;
      if (first?.entries.length) yield* this.#eventsOf(first);
      else if (first) await this.#readPage(first);
      else if (position < end) yield* this.#reset(this.#resets.pop() as ShownReset);
      else return void this.#moveTo(end);
    }
  }

  /**
   * Reads the stale tasks and updates their logs. Throws if the workflow was removed, or if the
   * cursor cannot go on because entries were deleted or lost.
   */
  async #refresh(): Promise<void> {
    const { cursor, withRetry } = this.#deps;
    const root = this.#root.of;
    const read = new Set<ShownTask>();
    await root.refresh(withRetry, read);
    if (root.settle(this.#knownUpTo)) read.add(root);
    if (root.isRemoved(this.#knownUpTo)) throw new TaskNotFoundError(root.id);
    this.#updateLogs(read);
    const gaps = this.#gapsAt(cursor.position);
    // A new gap is harmless only for a reader that has received nothing yet.
    if (gaps !== cursor.gaps && !(cursor.isFresh && this.#isFresh)) throw cursor.tooOld();
    cursor.gaps = gaps;
    for (const { digest, offset } of this.#unverifiedPositions.splice(0).flatMap(eventsAt)) {
      if (!(await this.#wasStored(digest, offset))) throw cursor.lost();
    }
    cursor.positionAhead = this.#resetAhead(cursor.position);
  }

  /** Updates the logs of the tasks that were read or have changed, and what lies ahead in them. */
  #updateLogs(read: ReadonlySet<ShownTask>): void {
    const { position } = this.#deps.cursor;
    const logs = this.#logs;
    const touched = new Set<ShownLog>();
    for (const task of read) {
      for (const log of logs.ofTask(task.id))
        if (log.of === task) logs.update(log, position, touched);
    }
    const changes = this.#changedParts.splice(0);
    for (const { log, part } of changes) logs.updateLink(log, part, position, touched);
    const updated = [...touched].filter((log) => logs.has(log));
    const parts = changes.filter(({ log }) => !touched.has(log) && logs.has(log));
    const isKept = ({ log }: { log: ShownLog }) => !touched.has(log);
    this.#resets = [
      ...this.#resets.filter(isKept),
      ...updated.flatMap((log) => log.resetsAfter(position)),
    ].sort(latestFirst);
    this.#hidings = [
      ...this.#hidings.filter(isKept),
      ...updated.flatMap((log) => log.hidings()),
      ...parts.flatMap(({ log, part }) => log.hidings([part])),
    ]
      .filter(({ until }) => until > position)
      .sort(latestFirst);
    const grown = new Set(parts.map(({ log }) => log));
    this.#gaps = [
      ...this.#gaps.filter((gap) => isKept(gap) && !grown.has(gap.log)),
      ...[...updated, ...grown].flatMap((log) => log.gaps),
    ].filter(({ until }) => until > position);
  }

  /** Whether the log with this digest has ever had an event at `offset`. */
  async #wasStored(digest: string, offset: string): Promise<boolean> {
    const logs = this.#logs.all;
    const { task, streams } = logs.find((log) => log.digest === digest)?.of ?? {};
    if (!task) return logs.some((log) => log.hadPartsIn(digest));
    const known = { task, name: this.#name, streams };
    return this.#deps.withRetry((store) => wasStored(store, known, offset));
  }

  /** The position of the newest reset for which a reader at this position has skipped chunks. */
  #resetAhead(position: string): string {
    const isAhead = ({ log, offset, from, until }: Hiding) =>
      from <= position && position < until && log.taken < offset;
    return this.#hidings.find(isAhead)?.position ?? "";
  }

  get #isFresh(): boolean {
    return this.#resumedAt === "" && this.#yieldedParts.size === 0;
  }

  async #readPage(log: ShownLog): Promise<void> {
    const { withRetry } = this.#deps;
    const { prefix = "", streams } = log.of;
    const range = streamEntriesRange(prefix, this.#name, log.offset);
    const limit = Math.ceil(BUFFERED_ENTRIES_BUDGET / (4 + this.#logs.filled));
    const page = await withRetry((store) => store.range(range, { limit }));
    // If a floor (the offset below which entries are deleted) has moved, the page may have holes.
    const head = await withRetry((store) => readStreamHead(store, prefix));
    if (digestOf(head?.floors) !== digestOf(streams?.head?.floors)) {
      log.of.markStale();
      return;
    }
    for (const entry of page.entries) log.add(entry);
    log.hasMore = page.more;
    this.#logs.moved(log);
  }

  /** Takes the log's next entry, and yields its reset or its chunks that the reader lacks. */
  async *#eventsOf(log: ShownLog): Events {
    const { cursor, valuesIn } = this.#deps;
    const isPast = log.next <= cursor.position;
    const entry = log.take();
    this.#logs.moved(log);
    if (isPast) return;
    const { offset, part: own } = parseStreamEntryKey(entry.key);
    const last = log.positionOf(entry.modRevision, offset);
    if (log.of.streams?.parts.get(own)?.reset === offset) yield* this.#reset(log.reset(own, last));
    const values = log.counts(own) ? await valuesIn(entry) : [];
    const [part, task, step] = [log.path + own, log.of.id, log.step];
    for (const [index, value] of values.entries()) {
      // An entry is a batch of chunks, and its key has the offset of the last one.
      const at = shiftedOffset(offset, index + 1 - values.length);
      if (!this.#moveTo(log.positionOf(entry.modRevision, at))) continue;
      this.#yieldedParts.add(part);
      yield { type: "chunk", value, part, task, step, cursor: cursor.text };
    }
  }

  /** Yields a reset, if the reader may have chunks of the part from now or before it resumed. */
  *#reset({ log, position, begins, part, task }: ShownReset): Generator<StreamEvent, void> {
    if (!this.#moveTo(position)) return;
    if (!this.#yieldedParts.delete(part) && begins > this.#resumedAt) return;
    yield { type: "reset", part, task, step: log.step, cursor: this.#deps.cursor.text };
  }

  /** Advances the cursor. Returns false if it is already there. */
  #moveTo(position: string): boolean {
    const { cursor } = this.#deps;
    if (position <= cursor.position) return false;
    cursor.position = position;
    cursor.gaps = this.#gapsAt(position);
    cursor.positionAhead = this.#resetAhead(position);
    return true;
  }

  /** A digest of the gaps at a position. If it changes, entries that the reader needs are gone. */
  #gapsAt(position: string): string {
    const open = this.#gaps.filter(({ from, until }) => from <= position && position < until);
    return open.length > 0 ? digestOf(open.map(({ what }) => what).sort()).slice(0, 12) : "";
  }
}

function latestFirst(one: { position: string }, other: { position: string }): number {
  return one.position < other.position ? 1 : -1;
}
