/**
 * Merges the streams of a workflow's children into its own stream, for one reader. `shown-log.ts`
 * explains the terms and the order.
 *
 * Events are yielded only up to a revision at which all tasks are known, from a read or the watch.
 * So one position says how far the reader has got in any number of children.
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

/** The children share this many entries for their pages. */
const PAGES_MAX = 64;

type Events = AsyncGenerator<StreamEvent, void>;

/** Dependencies of a {@link ShownReading}. */
export interface ShownDeps {
  readonly withRetry: RetryingRead;
  readonly cursor: StreamCursor;
  valuesIn(entry: Entry): Promise<readonly unknown[]>;
}

/** The events of the children, for one loop over a stream. */
export class ShownReading {
  readonly #deps: ShownDeps;
  readonly #name: string;
  readonly #root: ShownLog;
  readonly #resumedAt: string;
  /** The parts of which it has yielded chunks. */
  readonly #yielded = new Set<string>();
  readonly #logs: ShownLogs;
  /** The parts whose records the watch has brought since the last refresh. */
  readonly #changed: { readonly log: ShownLog; readonly part: string }[] = [];
  /** Latest first. */
  #resets: ShownReset[] = [];
  #gaps: Gap[] = [];
  /** Latest first. */
  #hidings: Hiding[] = [];
  /** The positions in the cursor of a resuming reader, until they are found in the store. */
  readonly #unproven: string[];
  /** Every change up to here is read, or has made its task stale. */
  #knownUpTo: Revision = 0;

  constructor(deps: ShownDeps, task: StoredTask, name: string) {
    this.#deps = deps;
    this.#name = name;
    this.#logs = new ShownLogs(new ShownTask(task.id, task), name);
    this.#root = this.#logs.root;
    this.#resumedAt = deps.cursor.position;
    this.#unproven = [deps.cursor.position, deps.cursor.positionAhead];
  }

  /**
   * Takes the entries that the watch has brought since the last call; it is gapless after `since`.
   */
  add(entries: readonly Entry[], since: Revision): void {
    if (this.#knownUpTo < since) this.#markMissed(since);
    for (const entry of entries) {
      this.#knownUpTo = Math.max(this.#knownUpTo, entry.modRevision);
      for (const log of this.#logs.ofTask(taskOfStreamKey(entry.key))) this.#addTo(log, entry);
    }
  }

  /** The events that come before an entry of the reader's own task. */
  async *before({ key, modRevision }: Entry, since: Revision): Events {
    if (this.#knownUpTo < modRevision) this.#markMissed(since);
    yield* this.#eventsUntil(this.#root.positionOf(modRevision, parseStreamEntryKey(key).offset));
  }

  /** The events that are known, once the reader has all of its own up to `since`. */
  async *rest(since: Revision, endedAt: Revision | undefined): Events {
    if (this.#knownUpTo < since || endedAt) this.#markMissed(Math.max(this.#knownUpTo, since));
    yield* this.#eventsUntil(revisionText((endedAt ?? this.#knownUpTo) + 1));
  }

  #addTo(log: ShownLog, entry: Entry): void {
    const { prefix } = log.of;
    if (prefix === undefined) log.of.markStale();
    else if (entry.key.startsWith(streamHeadKey(prefix))) {
      const part = log.of.apply(entry);
      if (part !== undefined) this.#changed.push({ log, part });
    } else if (log !== this.#root && !log.hasMore && !log.of.isStale && !log.ends) {
      if (entry.key.startsWith(streamEntriesRange(prefix, this.#name).start)) log.add(entry);
      this.#logs.moved(log);
    }
  }

  /** Changes up to this revision may have gone unnoticed. */
  #markMissed(revision: Revision): void {
    this.#knownUpTo = revision;
    for (const { of: task } of this.#logs.all) if (!task.isComplete) task.markStale();
    this.#root.of.markStale();
  }

  async *#eventsUntil(end: string): Events {
    for (;;) {
      if (this.#root.of.hasStale || this.#changed.length > 0) await this.#refresh();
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

  async #refresh(): Promise<void> {
    const { cursor, withRetry } = this.#deps;
    const root = this.#root.of;
    const read = new Set<ShownTask>();
    await root.refresh(withRetry, read);
    if (root.settle(this.#knownUpTo)) read.add(root);
    if (root.isRemoved(this.#knownUpTo)) throw new TaskNotFoundError(root.id);
    this.#updateLogs(read);
    const gaps = this.#gapsAt(cursor.position);
    if (gaps !== cursor.gaps && !(cursor.isFresh && this.#isFresh)) throw cursor.tooOld();
    cursor.gaps = gaps;
    for (const { digest, offset } of this.#unproven.splice(0).flatMap(eventsAt)) {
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
    const changes = this.#changed.splice(0);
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
    return this.#resumedAt === "" && this.#yielded.size === 0;
  }

  async #readPage(log: ShownLog): Promise<void> {
    const { withRetry } = this.#deps;
    const { prefix = "", streams } = log.of;
    const range = streamEntriesRange(prefix, this.#name, log.offset);
    const limit = Math.ceil(PAGES_MAX / (4 + this.#logs.filled));
    const page = await withRetry((store) => store.range(range, { limit }));
    // Entries may have been deleted under the page.
    const head = await withRetry((store) => readStreamHead(store, prefix));
    if (digestOf(head?.floors) !== digestOf(streams?.head?.floors)) {
      log.of.markStale();
      return;
    }
    for (const entry of page.entries) log.add(entry);
    log.hasMore = page.more;
    this.#logs.moved(log);
  }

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
      const at = shiftedOffset(offset, index + 1 - values.length);
      if (!this.#moveTo(log.positionOf(entry.modRevision, at))) continue;
      this.#yielded.add(part);
      yield { type: "chunk", value, part, task, step, cursor: cursor.text };
    }
  }

  *#reset({ log, position, begins, part, task }: ShownReset): Generator<StreamEvent, void> {
    if (!this.#moveTo(position)) return;
    if (!this.#yielded.delete(part) && begins > this.#resumedAt) return;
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
