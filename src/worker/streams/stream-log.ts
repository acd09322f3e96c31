/**
 * Writes the streams of one attempt to the store, through a write-behind queue.
 * `attempt-streams.ts` decides what to write and what to reset, and calls the methods here.
 *
 * Each stream is an append-only log of entries, ordered by offset. An entry is a batch of chunks,
 * or a reset, which tells readers to drop the chunks of one part (the output of one piece of work,
 * such as one try of a step). Each part has a record, and the task has one head record for all its
 * streams (`task/steps/stream-records.ts`). For example, a step that is tried twice leaves this
 * log: batch of part A, reset of A, batch of part B. The batches of A are deleted afterwards.
 *
 * Changes are stored in order, one commit at a time, so a crash loses only the end of the queue. A
 * commit applies only if the attempt still holds its task and the head is unchanged. It either
 * creates a batch or rewrites the head, so a duplicate of the commit fails its conditions.
 * Deletions need no condition, because no key is ever used again.
 */
import type { Runtime } from "../../base/async/loop.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { outside } from "../../base/events/outside.ts";
import { nextTurn } from "../../base/time/clock.ts";
import { commitEach } from "../../coordination/commit-bulk.ts";
import { commitHeld } from "../../coordination/commit-until-known.ts";
import { untilAnswered } from "../../coordination/until-answered.ts";
import { PART_OPS_MAX } from "../../store/limits.ts";
import { del, keyAbsent, keyUnchanged, put, type Write } from "../../store/part.ts";
import { pagesOf } from "../../store/range.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import { attemptHolds, type HeldAttempt } from "../../task/attempts/attempt.ts";
import { AttemptStaleError } from "../../task/failure.ts";
import { cleanupWrite } from "../../task/indexes/cleanup.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import {
  isOfSameAttempt,
  parseStreamEntryKey,
  revisionOfOffset,
  revisionText,
  startOfAttempt,
  streamEntriesRange,
  streamEntryKey,
  streamHeadKey,
  streamOffset,
  streamsPrefix,
  streamsRange,
} from "../../task/keys/stream-keys.ts";
import { encodeRecord, RECORD_VERSION } from "../../task/records/records.ts";
import {
  decodeStreamEntry,
  readStreams,
  type StreamHead,
  type StreamPartRecord,
} from "../../task/steps/stream-records.ts";

/** The sizes at which a batch and a commit are full. */
const BATCH_BYTES = 32_768;
const COMMIT_BYTES = 262_144;
/** Leaves four writes free: two for the last change, and one each for the head and the cleanup. */
const WRITES_MAX = PART_OPS_MAX - 4;

/** Dependencies of a {@link StreamLog}. */
export interface StreamLogDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  /** Aborts when the worker stops retrying calls to an unavailable store. */
  readonly giveUp: AbortSignal;
}

/** The attempt that writes. */
export interface StreamLogRun extends HeldAttempt {
  /** Tells the attempt that it has lost its task. `what` names the write that found out. */
  onTaskLost(what: string): void;
}

/** A part in memory. `record` has what was sent to the store; the rest includes queued changes. */
export interface LoggedPart {
  readonly id: string;
  record: StreamPartRecord;
  /**
   * `valid`: readers get its chunks. `kept`: it is reset, but its batches stay stored, because its
   * step may become valid again. `reset`: it is reset for good.
   */
  state: "valid" | "kept" | "reset";
  /** The number of its chunks. */
  count: number;
  bytes: number;
}

interface Batch {
  readonly is: "batch";
  readonly part: LoggedPart;
  readonly chunks: string[];
  bytes: number;
}

/**
 * An item of the queue:
 *
 * - `batch`: new chunks.
 * - `copy`: the chunks of the part `from` are to be appended again. Once they are read, the item is
 *   replaced by one `copied` for each batch.
 * - `record`: a change of a part's record. `reset` also appends a reset entry.
 * - `flush`: writes nothing, and resolves when everything before it is stored.
 */
type Change =
  | Batch
  | { readonly is: "copy"; readonly part: LoggedPart; readonly from: LoggedPart }
  | { readonly is: "copied"; readonly part: LoggedPart; readonly value: Uint8Array }
  | { readonly is: "record" | "reset"; readonly part: LoggedPart; readonly fields: Fields }
  | { readonly is: "flush"; readonly done: PromiseWithResolvers<void> };

type Fields = Partial<StreamPartRecord>;

/** The parts of a task's streams, and the queue of their changes. */
export class StreamLog {
  /** Oldest first. */
  readonly parts: Set<LoggedPart> = new Set();
  /** Assign a new object to have it stored with the next commit. */
  head: StreamHead = { floors: {}, firstRound: 1 };
  /** The error that has ended the queue. Once it is set, nothing more is stored. */
  failure: unknown;
  readonly #deps: StreamLogDeps;
  readonly #run: StreamLogRun;
  /** The first half of each offset: the revision at which this attempt got its task. */
  readonly #offsetRevision: Revision;
  /** The second half of each offset: a counter within the attempt. */
  #offsetCount: number | undefined;
  /** The revision at which the task was created, which is part of the keys of its streams. */
  #taskCreatedAt: Revision | undefined;
  #storedHead: StreamHead = this.head;
  #headRevision: Revision = 0;
  /** The witness of the last commit, which {@link hasGap} checks. */
  #lastWrite: { readonly key: string; readonly revision: Revision } | undefined;
  #queue: Change[] = [];
  #queuedBytes = 0;
  /** The queued batch of each part to which chunks can still be added. */
  readonly #openBatches = new Map<LoggedPart, Batch>();
  /** Parts whose stored records do not count their latest chunks; a flush updates them. */
  readonly #partsWithStaleRecords = new Set<LoggedPart>();
  /** Parts of earlier attempts whose reset is queued. {@link #readEnds} must run for them first. */
  readonly #partsLackingEnds: LoggedPart[] = [];
  #isWriting = false;
  /** While the queue is full, the promise that writers wait for. */
  #writable: Promise<void> | undefined;
  /** The chain of background deletions, which run one after another. */
  #deletions: Promise<void> = Promise.resolve();

  constructor(deps: StreamLogDeps, run: StreamLogRun) {
    this.#deps = deps;
    this.#run = run;
    this.#offsetRevision = run.attempt.rewriteRevision ?? run.attempt.fence;
  }

  /** Reads what earlier attempts have stored. Returns whether there is anything. */
  async load(): Promise<boolean> {
    const range = streamsRange(this.#run.attempt.id);
    const { entries } = await this.#read((store) => store.range(range, { limit: 1 }));
    if (entries.length === 0) return false;
    await this.#readTaskCreatedAt();
    const stored = await this.#read((store) => readStreams(store, this.#prefix));
    if (!stored.head) return false;
    this.head = stored.head;
    this.#storedHead = stored.head;
    this.#headRevision = stored.headRevision;
    for (const [id, record] of stored.parts) {
      const state = record.kept ? "kept" : record.reset ? "reset" : "valid";
      const part: LoggedPart = { id, record, state, count: record.count, bytes: record.bytes };
      this.parts.add(part);
      if (state === "reset" && record.count > 0) this.#deleteBatches(part);
    }
    return true;
  }

  /** Begins a part. Its id is a fresh offset, so it sorts before the offsets of its chunks. */
  begin(fields: Omit<StreamPartRecord, "count" | "bytes">): LoggedPart {
    const size = { count: 0, bytes: 0 };
    const record = { ...fields, ...size };
    const part: LoggedPart = { id: this.#nextOffset(1), record, state: "valid", ...size };
    this.parts.add(part);
    return part;
  }

  /** Queues a chunk. Returns a promise if the writer should wait. */
  append(part: LoggedPart, json: string, bytes: number): Promise<void> | undefined {
    let batch = this.#openBatches.get(part);
    if (!batch || batch.bytes >= BATCH_BYTES) {
      batch = { is: "batch", part, chunks: [], bytes: 0 };
      this.#openBatches.set(part, batch);
      this.#enqueue(batch);
    }
    batch.chunks.push(json);
    batch.bytes += bytes;
    part.count += 1;
    part.bytes += bytes;
    if (!isContinuedByReplay(part)) this.#partsWithStaleRecords.add(part);
    this.#queuedBytes += bytes;
    if (this.#queuedBytes < COMMIT_BYTES) return undefined;
    const clearWait = () => {
      this.#writable = undefined;
    };
    this.#writable ??= this.#whenStored().then(clearWait, clearWait);
    return this.#writable;
  }

  update(part: LoggedPart, fields: Fields): void {
    this.#enqueue({ is: "record", part, fields });
  }

  /** Resets a part. With `"kept"` its batches stay, for {@link restore}. */
  reset(part: LoggedPart, state: "kept" | "reset" = "reset"): void {
    if (part.state === state || part.state === "reset") return;
    // Readers need one reset entry. A kept part has had it, so only its record changes.
    const is = part.state === "valid" ? "reset" : "record";
    part.state = state;
    this.#partsWithStaleRecords.delete(part);
    if (isContinuedByReplay(part) && part.record.count === 0) {
      // Nothing of the part is stored yet, so it is dropped from the queue. This is common: each
      // replay writes the start of a branch before it learns that the branch has lost its race.
      this.#queue = this.#queue.filter((change) => !("part" in change) || change.part !== part);
      this.#queuedBytes -= part.bytes;
      this.#openBatches.delete(part);
      this.parts.delete(part);
      return;
    }
    if (is === "reset" && revisionOfOffset(part.id) < this.#offsetRevision)
      this.#partsLackingEnds.push(part);
    this.#enqueue({ is, part, fields: { kept: state === "kept" ? 1 : 0 } });
    if (state === "reset") this.#deleteBatches(part);
  }

  /** Appends the chunks of a kept part again, as a new part. */
  restore(from: LoggedPart): void {
    const { reset: _reset, kept: _kept, ...fields } = from.record;
    const part = this.begin({ ...fields, copyOf: from.id });
    part.bytes = from.bytes;
    this.#enqueue({ is: "copy", part, from });
    this.update(part, { bytes: from.bytes });
    this.reset(from);
  }

  /** Deletes a part's entries and record. The head must already tell readers that it is gone. */
  remove(part: LoggedPart): void {
    this.parts.delete(part);
    this.#deleteAfterStored(async () => {
      await this.#deleteKeys((await this.#entriesOf(part)).map(({ key }) => key));
      await this.#deleteKeys([streamHeadKey(this.#prefix) + part.id]);
    });
  }

  /** Resolves when all changes so far are stored. Rejects if the attempt has lost its task. */
  flush(): Promise<void> {
    for (const part of this.#partsWithStaleRecords) this.update(part, {});
    this.#partsWithStaleRecords.clear();
    return this.#whenStored();
  }

  /** Like {@link flush}, but also waits for deletions. */
  async finish(): Promise<void> {
    await this.#deletions;
    await this.flush();
  }

  /** Whether the store has lost this log's last commit, as in a failover. @throws StoreError */
  async hasGap(): Promise<boolean> {
    const last = this.#lastWrite;
    if (!last) return false;
    return ((await this.#deps.store.get(last.key))?.modRevision ?? 0) < last.revision;
  }

  get #prefix(): string {
    return streamsPrefix(this.#run.attempt.id, this.#taskCreatedAt ?? 0);
  }

  #whenStored(): Promise<void> {
    if (this.failure) return Promise.reject(this.failure);
    if (!this.#isWriting && this.head === this.#storedHead) return Promise.resolve();
    const done = Promise.withResolvers<void>();
    this.#enqueue({ is: "flush", done });
    return done.promise;
  }

  #enqueue(change: Change): void {
    if (this.failure) return;
    this.#queue.push(change);
    if (this.#isWriting) return;
    this.#isWriting = true;
    void outside(() => this.#writeQueue());
  }

  /** Commits the queue until it is empty. An error ends the log, and rejects all flushes. */
  async #writeQueue(): Promise<void> {
    const dequeued: Change[] = [];
    try {
      // Chunks that are written in the same turn of the event loop share a commit.
      await nextTurn(this.#deps.runtime.clock);
      if (this.#taskCreatedAt === undefined) await this.#readTaskCreatedAt();
      for (let [first] = this.#queue; first; [first] = this.#queue) {
        if (first.is === "copy") await this.#readCopy(first.part, first.from);
        while (this.#partsLackingEnds.length > 0) {
          await mapConcurrent(this.#partsLackingEnds.splice(0), (part) => this.#readEnds(part));
        }
        await this.#commit(this.#dequeueWrites(dequeued));
        for (const change of dequeued.splice(0)) if (change.is === "flush") change.done.resolve();
      }
    } catch (error) {
      this.failure = error;
      for (const change of [...dequeued, ...this.#queue.splice(0)]) {
        if (change.is === "flush") change.done.reject(error);
      }
    }
    this.#isWriting = false;
  }

  /** Replaces the `copy` at the front of the queue by the stored batches of `from`. */
  async #readCopy(part: LoggedPart, from: LoggedPart): Promise<void> {
    // The last entry of `from` is its reset, which is not copied.
    const batches = (await this.#entriesOf(from)).slice(0, -1);
    const copied = batches.map(({ value }): Change => ({ is: "copied", part, value }));
    this.#queue = [...copied, ...this.#queue.slice(1)];
  }

  /**
   * Sets the `ends` of a part: the offset of its last chunk in each attempt. For example, a part
   * with chunks at 7.1, 7.2 and 9.1 (attempt.counter) has the ends 7.2 and 9.1. They let readers
   * verify their cursors after the part's batches are deleted.
   */
  async #readEnds(part: LoggedPart): Promise<void> {
    const { last = part.id } = part.record;
    // A part that replays continue may span several attempts, and the `last` offset in its record
    // is exact. Any other part was written by one attempt, but its record may lag, so there may be
    // batches between `last` and the end of that attempt's offsets.
    const [after, until] = isContinuedByReplay(part)
      ? [part.id, last]
      : [last, revisionText(revisionOfOffset(last) + 1)];
    const entries = await this.#entriesBetween(part, after, until);
    const offsets = [after, ...entries.map(({ key }) => parseStreamEntryKey(key).offset)];
    const ends = offsets.filter((offset, at) => !isOfSameAttempt(offset, offsets[at + 1] ?? ""));
    part.record = { ...part.record, ends };
  }

  /** Moves as many changes as fit one commit to `dequeued`, and returns their writes. */
  #dequeueWrites(dequeued: Change[]): { entries: Write[]; records: Write[] } {
    const entries: Write[] = [];
    const changed = new Set<LoggedPart>();
    let bytes = 0;
    const add = ({ id, record }: LoggedPart, offset: string, value: Uint8Array) => {
      entries.push(put(streamEntryKey(this.#prefix, record.name, offset, id), value));
      bytes += value.length;
    };
    for (const change of this.#queue) {
      const isFull = bytes >= COMMIT_BYTES || entries.length + changed.size > WRITES_MAX;
      if (change.is === "copy" || (isFull && change.is !== "flush")) break;
      dequeued.push(change);
      if (change.is === "flush") continue;
      const { part } = change;
      const { record } = part;
      if ("fields" in change) {
        // A record keeps the offset of its reset entry in the field `reset`.
        const reset = change.is === "reset" && this.#nextOffset(1);
        part.record = { ...record, ...change.fields, ...(reset && { reset }) };
        if (reset) add(part, reset, encodeRecord({ count: 0 }));
        // `below` lists the parts of a removed child task, and is the only large field.
        if ("below" in change.fields) bytes += JSON.stringify(change.fields).length;
        changed.add(part);
        continue;
      }
      const [value, count, size] =
        change.is === "batch"
          ? [this.#encode(change), change.chunks.length, change.bytes]
          : [change.value, decodeStreamEntry(change.value).count, 0];
      const last = this.#nextOffset(count);
      part.record = { ...record, count: record.count + count, bytes: record.bytes + size, last };
      add(part, last, value);
      // A record is stored with the part's first batch. After that it may lag until a flush, unless
      // a replay depends on its count.
      if (record.count === 0 || isContinuedByReplay(part)) changed.add(part);
    }
    this.#queue.splice(0, dequeued.length);
    const key = streamHeadKey(this.#prefix);
    const records = [...changed].map(({ id, record }) => put(key + id, encodeRecord(record)));
    return { entries, records };
  }

  /** Closes a batch to further chunks, and encodes it. The chunks are JSON already. */
  #encode(batch: Batch): Uint8Array {
    const { part, chunks, bytes } = batch;
    if (this.#openBatches.get(part) === batch) this.#openBatches.delete(part);
    this.#queuedBytes -= bytes;
    return Buffer.from(`{"v":${RECORD_VERSION},"count":${chunks.length},"values":[${chunks}]}`);
  }

  /** Commits the writes, and the head if it or a record has changed. @throws AttemptStaleError */
  async #commit({ entries, records }: { entries: Write[]; records: Write[] }): Promise<void> {
    const { store, runtime, giveUp } = this.#deps;
    const { id } = this.#run.attempt;
    const [head, prefix] = [this.head, this.#prefix];
    const headKey = streamHeadKey(prefix);
    // The witness is the key whose value shows, after a lost response, whether the commit applied.
    // If the head is written, it is the witness, and gets a nonce for that purpose.
    const witness = records.length > 0 || head !== this.#storedHead ? headKey : entries[0]?.key;
    if (witness === undefined) return;
    const guards = [keyUnchanged(headKey, this.#headRevision)];
    const writes = [...entries, ...records];
    if (witness !== headKey) guards.push(keyAbsent(witness));
    else writes.push(put(headKey, encodeRecord({ ...head, nonce: this.#nextOffset(1) })));
    // The first commit also registers the streams for deletion after the task's removal.
    if (!this.#headRevision)
      writes.push(cleanupWrite(id, `streams${this.#taskCreatedAt}`, { prefix }));
    for (;;) {
      const { attempt } = this.#run;
      const guarded = { guards: [attemptHolds(attempt), ...guards], writes, witness };
      const revision = await commitHeld(store, guarded, runtime, giveUp);
      if (revision !== undefined) {
        this.#lastWrite = { key: witness, revision };
        this.#storedHead = head;
        if (witness === headKey) this.#headRevision = revision;
        return;
      }
      // The attempt's own state may have changed meanwhile. Then it still holds the task, and the
      // commit is repeated with the new state.
      if (await this.#run.hasLostTask(attempt)) break;
    }
    this.#run.onTaskLost("stream");
    throw new AttemptStaleError(`This attempt no longer holds task ${id}.`);
  }

  /** Deletes the batches of a part that was reset. Its last entry, the reset, stays. */
  #deleteBatches(part: LoggedPart): void {
    this.#deleteAfterStored(async () => {
      await this.#deleteKeys((await this.#entriesOf(part)).slice(0, -1).map(({ key }) => key));
      if (this.parts.has(part)) this.update(part, { count: 0 });
    });
  }

  /**
   * Runs a deletion once the queued changes are stored. Errors are ignored, because the next
   * attempt or the task's removal makes up for the deletion.
   */
  #deleteAfterStored(action: () => Promise<void>): void {
    const ready = Promise.all([this.#deletions, this.#whenStored()]);
    this.#deletions = outside(() => ready.then(action).catch(() => {}));
  }

  async #deleteKeys(keys: string[]): Promise<void> {
    const deletions = [];
    while (keys.length > 0) {
      deletions.push({ guards: [], writes: keys.splice(0, PART_OPS_MAX).map(del) });
    }
    if (deletions.length > 0) await commitEach(this.#deps.store, deletions);
  }

  /** The batches of a part that has ended, followed by its reset if it has one. */
  #entriesOf(part: LoggedPart): Promise<Entry[]> {
    return this.#entriesBetween(part, part.id, part.record.reset ?? part.record.last);
  }

  #entriesBetween({ id, record }: LoggedPart, after: string, last?: string): Promise<Entry[]> {
    const range = streamEntriesRange(this.#prefix, record.name, after, last);
    return this.#read(async (store) => {
      const ofPart: Entry[] = [];
      for await (const { entries } of pagesOf(store, range, { limit: 200 })) {
        ofPart.push(...entries.filter(({ key }) => key.endsWith(id)));
      }
      return ofPart;
    });
  }

  /**
   * Reads the revision at which the task was created. If the task was removed or its id reused, the
   * value is wrong but harmless: the attempt has lost its task, so no commit applies.
   */
  async #readTaskCreatedAt(): Promise<void> {
    const key = taskKey(this.#run.attempt.id, "spec");
    this.#taskCreatedAt = (await this.#read((store) => store.get(key)))?.createRevision ?? 0;
  }

  #read<T>(read: (store: Store) => Promise<T>): Promise<T> {
    const { store, runtime, giveUp } = this.#deps;
    return untilAnswered(() => read(store), runtime, giveUp);
  }

  /** Moves the offset on by `count`, and returns it. */
  #nextOffset(count: number): string {
    const { worker, at } = this.#run.attempt.state;
    this.#offsetCount = (this.#offsetCount ?? startOfAttempt(worker, at)) + count;
    return streamOffset(this.#offsetRevision, this.#offsetCount);
  }
}

/**
 * Whether a later call of the handler continues the part, by skipping as many writes as its stored
 * `count`. That holds for what a workflow writes outside of steps.
 */
function isContinuedByReplay({ record }: LoggedPart): boolean {
  return record.step === undefined && !record.once;
}
