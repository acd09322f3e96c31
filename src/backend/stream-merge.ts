/**
 * With `ctx.run(…, { streams: true })`, a workflow includes a child's stream in its own. This file
 * produces the children's events for one reader. `stream-pass.ts` reads the workflow's own entries.
 * It calls `eventsBefore` ahead of each of them, and `remainingEvents` once it has caught up.
 *
 * Each task in the tree has a *log*, a buffer of its entries. Each event has a *position*, a
 * sortable string that begins with its revision (`stream-position.ts` has an example). The merge
 * repeatedly takes the lowest position among all logs, and reads a page when that log's buffer is
 * empty. It yields events only up to a revision at which all tasks are known, from a read or from
 * the watch. So a single position in the reader's cursor says how far it has got in any number of
 * children.
 *
 * A *part* is the chunks of one piece of work, such as a step's try, and a *reset* tells the reader
 * to drop them.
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
import type { ChildReset, DeletedRange, LogRange, MergedLog, SkippedPart } from "./merged-log.ts";
import { MergedLogTree } from "./merged-log-tree.ts";
import { wasStored } from "./stored-offset.ts";
import type { StreamCursor } from "./stream-cursor.ts";
import { eventsAt } from "./stream-position.ts";

/** A page has 16 entries at first, and fewer the more logs hold entries, to bound the memory. */
const pageSizeFor = (nonEmptyLogs: number) => Math.ceil(64 / (4 + nonEmptyLogs));

type Events = AsyncGenerator<StreamEvent, void>;
type ChangedPart = { readonly log: MergedLog; readonly part: string };

/** What a merge needs of the pass that it serves. */
export interface MergeDeps {
  readonly withRetry: RetryingRead;
  readonly cursor: StreamCursor;
  /** Decodes the chunks of an entry. */
  valuesIn(entry: Entry): Promise<readonly unknown[]>;
}

/** The children's events, for one iteration over a stream. */
export class StreamMerge {
  readonly #deps: MergeDeps;
  readonly #streamName: string;
  /** The position at which the reader began; "" if it reads from the start. */
  readonly #resumedAt: string;
  readonly #yieldedParts = new Set<string>();
  readonly #logs: MergedLogTree;
  /** The parts whose records the watch has brought since the last refresh. */
  readonly #changedParts: ChangedPart[] = [];
  // What the logs report ahead of the reader. Resets and skipped parts are sorted latest first.
  #cancelResets: ChildReset[] = [];
  #skippedParts: SkippedPart[] = [];
  #deletedRanges: DeletedRange[] = [];
  /** The positions in a resuming reader's cursor, whose events a restore may have lost. */
  readonly #unverifiedPositions: string[];
  /** Every change up to this revision has been applied, or has marked its task as stale. */
  #knownUpTo: Revision = 0;

  constructor(deps: MergeDeps, task: StoredTask, name: string) {
    this.#deps = deps;
    this.#streamName = name;
    this.#logs = new MergedLogTree(new ShownTask(task.id, task), name);
    this.#resumedAt = deps.cursor.position;
    this.#unverifiedPositions = [deps.cursor.position, deps.cursor.childResetAhead];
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
  async *eventsBefore({ key, modRevision }: Entry, since: Revision): Events {
    if (this.#knownUpTo < modRevision) this.#markMissed(since);
    const { offset } = parseStreamEntryKey(key);
    yield* this.#eventsUntil(this.#logs.root.positionOf(modRevision, offset));
  }

  /**
   * Yields the remaining known events, once the reader has all of the workflow's own entries up to
   * `since`. If the workflow has ended, `endedAt` is that revision, and later events are left out.
   */
  async *remainingEvents(since: Revision, endedAt: Revision | undefined): Events {
    if (this.#knownUpTo < since || endedAt) this.#markMissed(Math.max(this.#knownUpTo, since));
    yield* this.#eventsUntil(revisionText((endedAt ?? this.#knownUpTo) + 1));
  }

  /** Applies a watched entry, which is either a record about the task's streams or stream data. */
  #addTo(log: MergedLog, entry: Entry): void {
    const { prefix, isStale } = log.owner;
    const isFedByWatch = log !== this.#logs.root && !log.hasMore && !isStale;
    if (prefix === undefined) log.owner.markStale();
    else if (entry.key.startsWith(streamHeadKey(prefix))) {
      const part = log.owner.apply(entry);
      if (part !== undefined) this.#changedParts.push({ log, part });
    } else if (isFedByWatch && !log.cancelPosition) {
      if (entry.key.startsWith(streamEntriesRange(prefix, this.#streamName).start)) log.add(entry);
      this.#logs.reindex(log);
    }
  }

  /** Changes up to `revision` may have been missed, so marks all incomplete tasks as stale. */
  #markMissed(revision: Revision): void {
    this.#knownUpTo = revision;
    for (const { owner: task } of this.#logs.all) if (!task.isComplete) task.markStale();
    this.#logs.root.owner.markStale();
  }

  /** The merge loop: yields chunks and resets in order, up to the position `end`. */
  async *#eventsUntil(end: string): Events {
    for (;;) {
      if (this.#logs.root.owner.needsRefresh || this.#changedParts.length > 0)
        await this.#refresh();
      const reset = this.#cancelResets.at(-1);
      const dueReset = reset && reset.position < end ? reset : undefined;
      const log = this.#logs.first;
      if (log && log.next < (dueReset?.position ?? end)) {
        if (log.entries.length > 0) yield* this.#eventsOf(log);
        else await this.#readPage(log);
      } else if (dueReset) {
        this.#cancelResets.pop();
        yield* this.#deliverReset(dueReset);
      } else return void this.#moveTo(end);
    }
  }

  /**
   * Reads the stale tasks and updates their logs. Throws if the workflow was removed, or if the
   * cursor cannot go on because entries were deleted or lost.
   */
  async #refresh(): Promise<void> {
    const { cursor, withRetry } = this.#deps;
    const root = this.#logs.root.owner;
    const changedTasks = new Set<ShownTask>();
    await root.refresh(withRetry, changedTasks);
    // A workflow that has succeeded drops the streams of its unsuccessful children.
    if (root.resetFailedLinks(this.#knownUpTo)) changedTasks.add(root);
    if (root.isRemoved(this.#knownUpTo)) throw new TaskNotFoundError(root.id);
    this.#updateLogs(changedTasks);
    const deletions = this.#deletionsAt(cursor.position);
    // A new deletion is harmless only for a reader that has received nothing yet.
    const hasNothing = cursor.isFresh && this.#resumedAt === "" && this.#yieldedParts.size === 0;
    if (deletions !== cursor.deletions && !hasNothing) throw cursor.tooOldError();
    cursor.deletions = deletions;
    for (const { digest, offset } of this.#unverifiedPositions.splice(0).flatMap(eventsAt)) {
      if (!(await this.#wasStored(digest, offset))) throw cursor.markLost();
    }
    cursor.childResetAhead = this.#resetAhead(cursor.position);
  }

  /** Updates the logs of the changed tasks, and those under changed links. */
  #updateLogs(changedTasks: ReadonlySet<ShownTask>): void {
    const { position } = this.#deps.cursor;
    const logs = this.#logs;
    const updated = new Set<MergedLog>();
    for (const task of changedTasks) {
      for (const log of logs.ofTask(task.id)) {
        if (log.owner === task) logs.update(log, position, updated);
      }
    }
    const changedParts = this.#changedParts.splice(0);
    for (const { log, part } of changedParts) logs.updateLink(log, part, position, updated);
    const partsOfOtherLogs = changedParts.filter(({ log }) => !updated.has(log) && logs.has(log));
    this.#updateListsAhead(updated, partsOfOtherLogs);
  }

  /**
   * Updates `#cancelResets`, `#skippedParts` and `#deletedRanges` without asking every log. The
   * items of the `updated` logs, which include removed ones, are replaced. In other logs, only the
   * `changedParts` are looked at.
   */
  #updateListsAhead(updated: ReadonlySet<MergedLog>, changedParts: readonly ChangedPart[]): void {
    const { position } = this.#deps.cursor;
    const logs = [...updated].filter((log) => this.#logs.has(log));
    const isCurrent = ({ log }: { log: MergedLog }) => !updated.has(log);
    const isAhead = ({ until }: LogRange) => until > position;
    this.#cancelResets = [
      ...this.#cancelResets.filter(isCurrent),
      ...logs.flatMap((log) => log.cancelResets(position)),
    ].sort(latestFirst);
    this.#skippedParts = [
      ...this.#skippedParts.filter(isCurrent),
      ...logs.flatMap((log) => log.skippedParts()),
      ...changedParts.flatMap(({ log, part }) => log.skippedParts([part])),
    ]
      .filter(isAhead)
      .sort(latestFirst);
    // A new part may move the end of its log's deleted range.
    const logsOfParts = new Set(changedParts.map(({ log }) => log));
    this.#deletedRanges = [
      ...this.#deletedRanges.filter((range) => isCurrent(range) && !logsOfParts.has(range.log)),
      ...[...logs, ...logsOfParts].flatMap((log) => log.deletedRanges),
    ].filter(isAhead);
  }

  /** Whether the log with this digest has ever had an event at `offset`. */
  async #wasStored(digest: string, offset: string): Promise<boolean> {
    const logs = this.#logs.all;
    const { task, streams } = logs.find((log) => log.digest === digest)?.owner ?? {};
    if (!task) return logs.some((log) => log.hadRemovedPartsIn(digest));
    const stream = { task, name: this.#streamName, streams };
    return this.#deps.withRetry((store) => wasStored(store, stream, offset));
  }

  /** The position of the newest reset for which a reader at this position has skipped chunks. */
  #resetAhead(position: string): string {
    const isBeingSkipped = (part: SkippedPart) =>
      contains(part, position) && part.log.takenOffset < part.offset;
    return this.#skippedParts.find(isBeingSkipped)?.position ?? "";
  }

  async #readPage(log: MergedLog): Promise<void> {
    const { withRetry } = this.#deps;
    const { prefix = "", streams } = log.owner;
    const range = streamEntriesRange(prefix, this.#streamName, log.readOffset);
    const limit = pageSizeFor(this.#logs.nonEmptyCount);
    const page = await withRetry((store) => store.range(range, { limit }));
    // If a floor (the offset below which entries are deleted) has moved, the page may have holes.
    const head = await withRetry((store) => readStreamHead(store, prefix));
    if (digestOf(head?.floors) !== digestOf(streams?.head?.floors)) {
      log.owner.markStale();
      return;
    }
    for (const entry of page.entries) log.add(entry);
    log.hasMore = page.more;
    this.#logs.reindex(log);
  }

  /** Takes the log's next entry, and yields its reset or its chunks that the reader lacks. */
  async *#eventsOf(log: MergedLog): Events {
    const { cursor, valuesIn } = this.#deps;
    const isPast = log.next <= cursor.position;
    const entry = log.take();
    this.#logs.reindex(log);
    if (isPast) return;
    const { offset, part: localPart } = parseStreamEntryKey(entry.key);
    const position = log.positionOf(entry.modRevision, offset);
    const isReset = log.owner.streams?.parts.get(localPart)?.reset === offset;
    if (isReset) yield* this.#deliverReset(log.resetOf(localPart, position));
    const values = log.isValidPart(localPart) ? await valuesIn(entry) : [];
    const [part, task, step] = [log.path + localPart, log.owner.id, log.step];
    for (const [index, value] of values.entries()) {
      // An entry is a batch of chunks, and its key has the offset of the last one.
      const at = shiftedOffset(offset, index + 1 - values.length);
      if (!this.#moveTo(log.positionOf(entry.modRevision, at))) continue;
      this.#yieldedParts.add(part);
      yield { type: "chunk", value, part, task, step, cursor: cursor.text };
    }
  }

  /** Yields a reset, if the reader may have chunks of the part from now or before it resumed. */
  *#deliverReset(reset: ChildReset): Generator<StreamEvent, void> {
    const { log, position, partStart, part, task } = reset;
    if (!this.#moveTo(position)) return;
    if (!this.#yieldedParts.delete(part) && partStart > this.#resumedAt) return;
    yield { type: "reset", part, task, step: log.step, cursor: this.#deps.cursor.text };
  }

  /** Advances the cursor. Returns false if it is already there. */
  #moveTo(position: string): boolean {
    const { cursor } = this.#deps;
    if (position <= cursor.position) return false;
    cursor.position = position;
    cursor.deletions = this.#deletionsAt(position);
    cursor.childResetAhead = this.#resetAhead(position);
    return true;
  }

  /** A digest of the deleted ranges at a position. If it changes, needed entries are gone. */
  #deletionsAt(position: string): string {
    const ranges = this.#deletedRanges.filter((range) => contains(range, position));
    return ranges.length > 0 ? digestOf(ranges.map(({ id }) => id).sort()).slice(0, 12) : "";
  }
}

function contains({ from, until }: LogRange, position: string): boolean {
  return from <= position && position < until;
}

function latestFirst(one: { position: string }, other: { position: string }): number {
  return one.position < other.position ? 1 : -1;
}
