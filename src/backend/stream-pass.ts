/**
 * Reads one stream of a task from a cursor on, unless the store loses writes. It has two modes:
 *
 * - *Paging*, while `subscription.isBehind`: it reads the entries from the store. Entries may be
 *   deleted meanwhile, so after each page it checks that the task still exists, and that the
 *   stream's floor (the offset below which entries are deleted) has not passed the cursor.
 * - *Watching*, once it has caught up: it takes new entries from the app's watch.
 *
 * `subscription.skipTo(revision)` goes back to paging, to get everything up to that revision. The
 * task's end also causes one more page. Chunks are stored before the outcome, so the stream is then
 * complete.
 *
 * The events are chunks, and resets. A *reset* tells the user to drop a *part*, the chunks of one
 * piece of work such as a step's try. If a workflow includes its children's streams,
 * `stream-merge.ts` adds their events.
 */
import { within } from "../base/async/within.ts";
import { untilAnswered } from "../coordination/until-answered.ts";
import type { Entry, Store } from "../store/store.ts";
import type { Coder } from "../task/codec/coder.ts";
import type { StreamEvent } from "../task/define/stream.ts";
import { TaskNotFoundError } from "../task/failure.ts";
import {
  LINKS,
  streamEntriesRange,
  streamOffset,
  streamsPrefix,
} from "../task/keys/stream-keys.ts";
import { readTask, type StoredTask } from "../task/read/task-reader.ts";
import { malformed } from "../task/records/record-schema.ts";
import { type FinalState, isFinal } from "../task/records/state.ts";
import {
  decodeStreamEntry,
  readStreamHead,
  readStreams,
  streamFloor,
} from "../task/steps/stream-records.ts";
import { partsWithoutReset } from "./missing-resets.ts";
import { wasStored } from "./stored-offset.ts";
import type { StreamCursor } from "./stream-cursor.ts";
import { type MergeDeps, StreamMerge } from "./stream-merge.ts";
import { StreamSubscription, type StreamWatch } from "./stream-watch.ts";
import type { Waiters } from "./waiters.ts";

/** Pages grow from `PAGE_MIN` to `PAGE_MAX` entries, as long as they have fewer bytes than this. */
const PAGE_BYTES = 262_144;
const PAGE_MIN = 16;
const PAGE_MAX = 256;

/** What readers share. */
export interface StreamReaderDeps {
  readonly streams: StreamWatch;
  readonly waiters: Waiters;
  readonly coder: Coder;
}

/** The events of a stream, and then how its task has ended. */
export type StreamEvents = AsyncGenerator<StreamEvent, FinalState | undefined>;

/** Repeats `read` while the store is unavailable. Throws as soon as `signal` aborts. */
export async function retryRead<T>(
  deps: StreamReaderDeps,
  signal: AbortSignal,
  read: () => Promise<T>,
): Promise<T> {
  const answer = untilAnswered(read, deps.streams.runtime, signal);
  const value = await within(answer, { signals: [signal] });
  signal.throwIfAborted();
  return value as T;
}

/** One pass over a stream. Call `begin`, and then iterate over `events`. */
export class StreamPass {
  readonly #deps: StreamReaderDeps;
  readonly #name: string;
  readonly #prefix: string;
  readonly #cursor: StreamCursor;
  readonly #signal: AbortSignal;
  readonly #subscription = new StreamSubscription();
  /** The task as it was last read. */
  #task: StoredTask;
  /** Set once the task includes the stream of a child. */
  #merge: StreamMerge | undefined;
  /** Set while the watch feeds the subscription. */
  #feed: Disposable | undefined;
  #pageSize = PAGE_MIN;
  #awaitsEnd = false;
  #waitError: unknown;

  constructor(
    deps: StreamReaderDeps,
    task: StoredTask,
    name: string,
    cursor: StreamCursor,
    signal: AbortSignal,
  ) {
    this.#deps = deps;
    this.#task = task;
    this.#name = name;
    this.#prefix = streamsPrefix(task.id, task.createRevision);
    this.#cursor = cursor;
    this.#signal = signal;
    this.#subscription.since = task.readRevision;
  }

  /**
   * Tells the cursor the floor, and which parts to skip because they were reset or date from before
   * the task started over. A resuming reader passes its `offsetToVerify`, which must be found in
   * the store.
   */
  async begin(offsetToVerify?: string): Promise<void> {
    const streams = await this.#read((store) => readStreams(store, this.#prefix));
    const { head, parts, revision } = streams;
    const stream = { task: this.#task, name: this.#name, streams };
    const hasLostOffset =
      offsetToVerify && !(await this.#read((store) => wasStored(store, stream, offsetToVerify)));
    const includesChildren = head?.shows;
    const hasLostChildren = this.#cursor.position && !includesChildren;
    if (hasLostOffset || hasLostChildren) throw this.#cursor.markLost();
    const skippedParts = new Map((await this.#partsWithoutReset()).map((id) => [id, ""]));
    for (const [id, { reset = "", round }] of parts) {
      if (reset || round < (head?.firstRound ?? 1)) skippedParts.set(id, reset);
    }
    const floor = streamFloor(head, this.#name) ?? "";
    this.#subscription.skipTo(revision);
    if (includesChildren) this.#startMerge();
    this.#cursor.begin(floor, skippedParts);
    if (!this.#cursor.canContinueWith(floor)) throw this.#cursor.tooOldError();
  }

  /** Yields events until the task has ended or, without `follows`, until it has caught up. */
  async *events(follows: boolean, resume: { cursor: string | undefined }): StreamEvents {
    try {
      for (;;) {
        if (follows && !this.#finalState) this.#feed ??= this.#subscribe();
        for await (const event of this.#nextEvents()) {
          this.#signal.throwIfAborted();
          resume.cursor = event.cursor;
          yield event;
        }
        if (this.#subscription.isBehind) continue;
        if (this.#finalState || !follows) break;
        if (this.#feed) await this.#untilUpdate();
      }
    } finally {
      this.#feed?.[Symbol.dispose]();
    }
    // Finally, supply the resets that no worker has stored.
    for (const [index, part] of (await this.#partsWithoutReset()).entries()) {
      const offset = streamOffset(this.#task.stateRevision, index);
      for (const event of this.#cursor.resetAt(offset, part)) {
        resume.cursor = event.cursor;
        yield event;
      }
    }
    return this.#finalState;
  }

  get #finalState(): FinalState | undefined {
    const state = this.#task.state?.state;
    return state && isFinal(state) ? state : undefined;
  }

  #subscribe(): Disposable {
    const { id } = this.#task;
    // `LINKS` is the internal stream in which the task lists the children that it includes.
    const prefixOf = (name: string) => streamEntriesRange(this.#prefix, name).start;
    const source = this.#merge ? { id } : { id, prefixes: [this.#name, LINKS].map(prefixOf) };
    return this.#deps.streams.subscribe(source, this.#subscription);
  }

  #startMerge(): void {
    if (this.#merge) return;
    const deps: MergeDeps = {
      withRetry: (read) => this.#read(read),
      cursor: this.#cursor,
      valuesIn: (entry) => this.#valuesIn(entry),
    };
    this.#merge = new StreamMerge(deps, this.#task, this.#name);
    // From now on the subscription must also get the entries of the descendants.
    const oldFeed = this.#feed;
    this.#feed &&= this.#subscribe();
    oldFeed?.[Symbol.dispose]();
  }

  /** Yields the events of the next page, or of the entries that the watch has delivered. */
  async *#nextEvents(): AsyncGenerator<StreamEvent, void> {
    const subscription = this.#subscription;
    const entries = subscription.isBehind ? await this.#nextPage() : this.#takeWatchedEntries();
    const { since } = subscription;
    for (const entry of entries) {
      if (this.#merge) yield* this.#merge.eventsBefore(entry, Math.max(since, entry.modRevision));
      yield* this.#cursor.eventsOf(entry, await this.#valuesIn(entry));
    }
    // A child may outlive its parent, but the stream ends with the parent.
    const endedAt = this.#finalState && this.#task.stateRevision;
    if (this.#merge && !subscription.isBehind) yield* this.#merge.remainingEvents(since, endedAt);
  }

  /** Takes the entries that the watch has delivered, and returns those of the task's own stream. */
  #takeWatchedEntries(): readonly Entry[] {
    const { start } = streamEntriesRange(this.#prefix, this.#name);
    const entries = this.#subscription.take();
    const own = entries.filter(({ key }) => key.startsWith(start));
    this.#merge?.add(entries, this.#subscription.since);
    if (this.#merge || own.length === entries.length) return own;
    // The other entries are in `LINKS`: the task has included its first child.
    this.#subscription.skipTo(Math.max(...entries.map(({ modRevision }) => modRevision)));
    this.#startMerge();
    return [];
  }

  /** Reads the next page, and then checks that the task and the page's entries were not deleted. */
  async #nextPage(): Promise<readonly Entry[]> {
    const [subscription, cursor] = [this.#subscription, this.#cursor];
    const { id, createRevision } = this.#task;
    const range = streamEntriesRange(this.#prefix, this.#name, cursor.offset);
    subscription.isBehind = false;
    const page = await this.#read((store) => store.range(range, { limit: this.#pageSize }));
    subscription.since = Math.max(subscription.since, page.revision);
    const head = await this.#read((store) => readStreamHead(store, this.#prefix));
    const task = await this.#read((store) => readTask(store, id));
    if (task?.createRevision !== createRevision) throw new TaskNotFoundError(id);
    this.#task = task;
    const hasFirstChild = head?.shows === 1 && !this.#merge;
    if (hasFirstChild || !cursor.canContinueWith(streamFloor(head, this.#name) ?? "")) {
      await this.begin();
      return [];
    }
    const bytes = page.entries.reduce((sum, { value }) => sum + value.length, 0);
    this.#pageSize =
      bytes < PAGE_BYTES && page.more ? Math.min(PAGE_MAX, 4 * this.#pageSize) : PAGE_MIN;
    // Keep paging if there is more, or if the task ended after the page was read.
    if (page.more || (this.#finalState && task.stateRevision > page.revision)) {
      subscription.skipTo(task.readRevision);
    }
    return page.entries;
  }

  async #untilUpdate(): Promise<void> {
    if (!this.#awaitsEnd) void this.#awaitEnd();
    await this.#subscription.wakeup.wait(this.#signal);
    this.#signal.throwIfAborted();
    if (this.#waitError) throw this.#waitError;
  }

  /** Waits in the background for the task's end, and then makes the reader read the store again. */
  async #awaitEnd(): Promise<void> {
    const { id, readRevision } = this.#task;
    this.#awaitsEnd = true;
    try {
      await this.#deps.waiters.wait(id, readRevision, this.#signal);
      this.#awaitsEnd = false;
      this.#subscription.isBehind = true;
    } catch (error) {
      this.#waitError = error;
    }
    this.#subscription.wakeup.wake();
  }

  async #partsWithoutReset(): Promise<string[]> {
    const task = this.#task;
    if (task.state?.state !== "succeeded") return [];
    return this.#read((store) => partsWithoutReset(store, task, this.#name));
  }

  async #valuesIn(entry: Entry): Promise<readonly unknown[]> {
    const { count, values = [] } = decodeStreamEntry(entry.value);
    const plain = Array.isArray(values) ? values : await this.#deps.coder.decode(values);
    if (Array.isArray(plain) && plain.length === count) return plain;
    throw malformed("values");
  }

  #read<T>(read: (store: Store) => Promise<T>): Promise<T> {
    const { store } = this.#deps.streams;
    return retryRead(this.#deps, this.#signal, () => read(store));
  }
}
