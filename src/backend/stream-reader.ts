/**
 * Reads one stream of a task for a user's `for await` loop. The reader pages through the store
 * until it has caught up, then takes new entries from a watch, and stops when the task has ended.
 *
 * It yields chunks and resets. A *part* is the chunks of one piece of work, such as a step's try,
 * and a *reset* tells the user to drop a part because the work was repeated. A workflow may also
 * *show* its children's streams within its own; it lists those children in the internal stream
 * `LINKS`, and `shown-reading.ts` merges their events in. A task's stream *head* is the record that
 * holds for all its streams, with their floors.
 *
 * Entries may be deleted under a reader. So after each page it checks that the floor (the offset
 * below which entries are deleted) has not passed it, and that the task still exists. Chunks are
 * stored before the outcome, so the stream is complete once it has been read as of the task's end.
 *
 * After a failover or restore that lost writes, the reader resumes from its last cursor as any
 * other process would, and checks that cursor against the store (`stored-offset.ts`).
 */
import { onAbort } from "../base/async/aborted.ts";
import { within } from "../base/async/within.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { requireBoolean, requireKnownKeys, shown } from "../base/values/options.ts";
import { untilAnswered } from "../coordination/until-answered.ts";
import type { Entry, Revision, Store } from "../store/store.ts";
import { HistoryLostError } from "../store/store-errors.ts";
import type { Coder } from "../task/codec/coder.ts";
import {
  requireStreamName,
  type StreamEvent,
  type StreamOptions,
  type StreamReader,
} from "../task/define/stream.ts";
import { TaskNotFoundError } from "../task/failure.ts";
import {
  LINKS,
  streamEntriesRange,
  streamOffset,
  streamsPrefix,
} from "../task/keys/stream-keys.ts";
import { type LocateDeps, type Located, locateTask, notFound } from "../task/read/locate-task.ts";
import { readTask, type StoredTask } from "../task/read/task-reader.ts";
import { roundOf } from "../task/records/current.ts";
import { malformed } from "../task/records/record-members.ts";
import { type FinalState, isFinal } from "../task/records/state.ts";
import { ShownTask } from "../task/steps/shown-tasks.ts";
import { readAllSteps } from "../task/steps/step-record.ts";
import {
  decodeStreamEntry,
  fateOfTries,
  readStreamHead,
  readStreams,
  streamFloor,
} from "../task/steps/stream-records.ts";
import { type ShownDeps, ShownReading } from "./shown-reading.ts";
import { wasStored } from "./stored-offset.ts";
import { StreamCursor } from "./stream-cursor.ts";
import { StreamSubscription, StreamWatch } from "./stream-watch.ts";
import type { Waiters } from "./waiters.ts";

/** Pages grow from `PAGE_MIN` to `PAGE_MAX` entries, as long as they have fewer bytes than this. */
const PAGE_BYTES = 262_144;
const PAGE_MIN = 16;
const PAGE_MAX = 256;
/** A stale read can make a valid cursor look lost, so the check is tried this often. */
const CURSOR_CHECKS_MAX = 3;

/** What readers share. */
export interface StreamReaderDeps {
  readonly streams: StreamWatch;
  readonly waiters: Waiters;
  readonly coder: Coder;
}

/** Returns dependencies that read from `past`, a view of the store in which the task has ended. */
export function readingFrom(
  past: Store,
  { streams, waiters, coder }: StreamReaderDeps,
): StreamReaderDeps {
  return { streams: new StreamWatch(past, streams.runtime), waiters, coder };
}

/** The events of a stream, and then how its task has ended. */
export type StreamEvents = AsyncGenerator<StreamEvent, FinalState | undefined>;

/**
 * Creates the reader of the stream named `stream` of task `id`. `opened` is called with the task
 * before the first event, and may refuse the read by throwing.
 */
export function streamReader<Value>(
  deps: StreamReaderDeps,
  id: string,
  stream: unknown,
  options: StreamOptions = {},
  opened?: (found: Located<StoredTask>) => void,
): StreamReader<Value> {
  return readerOfEvents(stream, options, (name) => streamEvents(deps, id, name, options, opened));
}

/**
 * Wraps `read` as the public `StreamReader`. Each loop over it validates the arguments and calls
 * `read` anew. An abort ends the loop without an error.
 */
export function readerOfEvents<Value>(
  stream: unknown,
  options: StreamOptions,
  read: (name: string) => StreamEvents,
): StreamReader<Value> {
  const reader = {
    ended: undefined as FinalState | undefined,
    async *[Symbol.asyncIterator]() {
      requireKnownKeys("stream", options, ["after", "follow", "signal"]);
      const { signal, follow = true } = options;
      requireBoolean("follow", follow);
      if (signal !== undefined && typeof Object(signal).addEventListener !== "function") {
        throw new InvalidOptionsError(`signal must be an AbortSignal; got ${shown(signal)}.`);
      }
      const name = requireStreamName(stream);
      reader.ended = undefined;
      try {
        reader.ended = yield* read(name);
      } catch (error) {
        if (!signal?.aborted) throw error;
      }
    },
  };
  return reader as StreamReader<Value>;
}

/**
 * Yields a stream's events; the arguments must be validated already. Throws when `signal` aborts.
 *
 * The loop normally runs once. It starts over from the last yielded cursor if the store's epoch (a
 * period without lost writes) ends, or if the cursor seems lost and may be checked again.
 */
export async function* streamEvents(
  deps: StreamReaderDeps,
  id: string,
  name: string,
  { after, signal, follow = true }: StreamOptions,
  opened?: (found: Located<StoredTask>) => void,
): StreamEvents {
  const from = { store: deps.streams.store, clock: deps.streams.runtime.clock };
  const last = { cursor: after };
  let created: Revision | undefined;
  for (let cursorChecks = 1; ; ) {
    let cursor: StreamCursor | undefined;
    const ended = from.store.epochs?.current.ended;
    const stop = new AbortController();
    const forget = [signal, ended].map((each) => each && onAbort(each, () => stop.abort()));
    try {
      const find = () => locateTask(from, id, readTask, stop.signal);
      const found = await withRetry(deps, stop.signal, find);
      const task = found.value;
      if (!task) throw new TaskNotFoundError(id);
      const isRecreated = task.createRevision !== (created ?? task.createRevision);
      if (isRecreated && last.cursor !== undefined) throw createdAgain(id);
      created = task.createRevision;
      cursor = new StreamCursor(task, name, last.cursor);
      const reading = new StreamReading(deps, task, name, cursor, stop.signal);
      await reading.begin(cursor.reach);
      opened?.({ ...found, value: task });
      const end = yield* reading.events(follow, last);
      ended?.throwIfAborted();
      return end;
    } catch (error) {
      const isInDoubt = cursor?.isRefuted && cursorChecks < CURSOR_CHECKS_MAX;
      if (signal?.aborted || !(ended?.aborted || isInDoubt)) throw error;
      cursorChecks = ended?.aborted ? 1 : cursorChecks + 1;
    } finally {
      for (const each of forget) each?.();
      stop.abort();
    }
  }
}

function createdAgain(id: string): HistoryLostError {
  const text = `Task ${id} was lost in a failover or restore, and created again.`;
  return new HistoryLostError(`${text} Discard its chunks, and read again without after.`, 0);
}

/** The names of the streams that a task has written or shows. @throws TaskNotFoundError */
export async function readStreamNames(deps: LocateDeps, id: string): Promise<string[]> {
  const found = await locateTask(deps, id, readTask);
  if (!found.value) throw notFound(found);
  const prefix = streamsPrefix(found.id, found.value.createRevision);
  const head = await readStreamHead(deps.store, prefix);
  if (!head?.shows) return Object.keys(head?.floors ?? {}).sort();
  const task = new ShownTask(found.id, found.value);
  await task.refresh((read) => read(deps.store));
  return task.names.sort();
}

/** Repeats `read` while the store is unavailable. Throws as soon as `signal` aborts. */
async function withRetry<T>(deps: StreamReaderDeps, signal: AbortSignal, read: () => Promise<T>) {
  const answer = untilAnswered(read, deps.streams.runtime, signal);
  const value = await within(answer, { signals: [signal] });
  signal.throwIfAborted();
  return value as T;
}

/** The state of one pass over a stream, within one epoch of the store. */
class StreamReading {
  readonly #deps: StreamReaderDeps;
  readonly #name: string;
  readonly #prefix: string;
  readonly #cursor: StreamCursor;
  readonly #signal: AbortSignal;
  /** Buffers the entries from the watch. While it `isBehind`, the store must be read instead. */
  readonly #subscription = new StreamSubscription();
  /** The task as it was last read. */
  #task: StoredTask;
  /** Set once the task has shown a child. */
  #childEvents: ShownReading | undefined;
  #subscribed: Disposable | undefined;
  #pageSize = PAGE_MIN;
  #awaitsEnd = false;
  /** The error with which the wait for the task's end has failed. */
  #failure: unknown;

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
   * Prepares the cursor: tells it the floor, and which parts to skip because they were reset or
   * date from before the task started over (an earlier `round`). `unproven` is the offset of a
   * resuming reader, which must be found in the store.
   */
  async begin(unproven = ""): Promise<void> {
    const streams = await this.#read((store) => readStreams(store, this.#prefix));
    const { head, parts, revision } = streams;
    const known = { task: this.#task, name: this.#name, streams };
    const isKept = !unproven || (await this.#read((store) => wasStored(store, known, unproven)));
    if (!isKept || (this.#cursor.position && !head?.shows)) throw this.#cursor.lost();
    const hidden = new Map((await this.#unsettledParts()).map((id) => [id, ""]));
    for (const [id, { reset = "", round }] of parts) {
      if (reset || round < (head?.firstRound ?? 1)) hidden.set(id, reset);
    }
    const floor = streamFloor(head, this.#name) ?? "";
    this.#subscription.skipTo(revision);
    if (head?.shows) this.#showChildren();
    this.#cursor.begin(floor, hidden);
    if (!this.#cursor.isAbove(floor)) throw this.#cursor.tooOld();
  }

  /**
   * Yields events until the task has ended or, without `follows`, until the reader has caught up.
   * Saves each event's cursor in `last`, so that the caller can resume from there.
   */
  async *events(follows: boolean, last: { cursor: string | undefined }): StreamEvents {
    const updates = this.#subscription;
    try {
      for (;;) {
        if (follows && !this.#finalState) this.#subscribed ??= this.#subscribe();
        for await (const event of this.#nextEvents()) {
          this.#signal.throwIfAborted();
          last.cursor = event.cursor;
          yield event;
        }
        if (updates.isBehind) continue;
        if (this.#finalState || !follows) break;
        if (this.#subscribed) await this.#untilUpdate();
      }
    } finally {
      this.#subscribed?.[Symbol.dispose]();
    }
    // Finally, make up the resets that no worker has stored.
    for (const [index, part] of (await this.#unsettledParts()).entries()) {
      const offset = streamOffset(this.#task.stateRevision, index);
      for (const event of this.#cursor.resetAt(offset, part)) {
        last.cursor = event.cursor;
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
    const own = [this.#name, LINKS].map((name) => streamEntriesRange(this.#prefix, name).start);
    const source = this.#childEvents ? { id } : { id, prefixes: own };
    return this.#deps.streams.subscribe(source, this.#subscription);
  }

  /** Starts to merge in the streams of the task's children. */
  #showChildren(): void {
    if (this.#childEvents) return;
    const deps: ShownDeps = {
      withRetry: (read) => this.#read(read),
      cursor: this.#cursor,
      valuesIn: (entry) => this.#valuesIn(entry),
    };
    this.#childEvents = new ShownReading(deps, this.#task, this.#name);
    const before = this.#subscribed;
    this.#subscribed &&= this.#subscribe();
    before?.[Symbol.dispose]();
  }

  /** Yields the events of the next page, or of the entries that the watch has delivered. */
  async *#nextEvents(): AsyncGenerator<StreamEvent, void> {
    const updates = this.#subscription;
    const entries = updates.isBehind ? await this.#nextPage() : this.#nextUpdates();
    const { since } = updates;
    for (const entry of entries) {
      if (this.#childEvents)
        yield* this.#childEvents.before(entry, Math.max(since, entry.modRevision));
      yield* this.#cursor.eventsOf(entry, await this.#valuesIn(entry));
    }
    // A child may outlive its parent, but the stream ends with the parent.
    const last = this.#finalState && this.#task.stateRevision;
    if (this.#childEvents && !updates.isBehind) yield* this.#childEvents.rest(since, last);
  }

  /** Takes the entries that the watch has delivered, and returns those of the task's own stream. */
  #nextUpdates(): readonly Entry[] {
    const { start } = streamEntriesRange(this.#prefix, this.#name);
    const entries = this.#subscription.take();
    const own = entries.filter(({ key }) => key.startsWith(start));
    this.#childEvents?.add(entries, this.#subscription.since);
    if (this.#childEvents || own.length === entries.length) return own;
    // The other entries are in `LINKS`: the task has shown its first child. Go back to paging.
    this.#subscription.skipTo(Math.max(...entries.map(({ modRevision }) => modRevision)));
    this.#showChildren();
    return [];
  }

  /** Reads the next page, and then checks that the task and the page's entries were not deleted. */
  async #nextPage(): Promise<readonly Entry[]> {
    const [updates, cursor] = [this.#subscription, this.#cursor];
    const { id, createRevision } = this.#task;
    const range = streamEntriesRange(this.#prefix, this.#name, cursor.offset);
    updates.isBehind = false;
    const page = await this.#read((store) => store.range(range, { limit: this.#pageSize }));
    updates.since = Math.max(updates.since, page.revision);
    const head = await this.#read((store) => readStreamHead(store, this.#prefix));
    const task = await this.#read((store) => readTask(store, id));
    if (task?.createRevision !== createRevision) throw new TaskNotFoundError(id);
    this.#task = task;
    const isNewlyShown = head?.shows === 1 && !this.#childEvents;
    if (isNewlyShown || !cursor.isAbove(streamFloor(head, this.#name) ?? "")) {
      await this.begin();
      return [];
    }
    const bytes = page.entries.reduce((sum, { value }) => sum + value.length, 0);
    this.#pageSize =
      bytes < PAGE_BYTES && page.more ? Math.min(PAGE_MAX, 4 * this.#pageSize) : PAGE_MIN;
    // Keep paging if there is more, or if the task ended after the page was read.
    if (page.more || (this.#finalState && task.stateRevision > page.revision)) {
      updates.skipTo(task.readRevision);
    }
    return page.entries;
  }

  /** Waits until the watch delivers something or the task ends. */
  async #untilUpdate(): Promise<void> {
    if (!this.#awaitsEnd) void this.#awaitEnd();
    await this.#subscription.wakeup.wait(this.#signal);
    this.#signal.throwIfAborted();
    if (this.#failure) throw this.#failure;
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
      this.#failure = error;
    }
    this.#subscription.wakeup.wake();
  }

  /**
   * Returns the parts of a succeeded task that should have been reset but were not. Normally the
   * succeeding attempt resets all invalid parts and records that in `settledBy`. That is missing if
   * the task was resolved manually, or succeeded on an older version; compat(data).
   */
  async #unsettledParts(): Promise<string[]> {
    const { id, spec, state, stateRevision } = this.#task;
    if (state?.state !== "succeeded") return [];
    return this.#read(async (store) => {
      const head = await readStreamHead(store, this.#prefix);
      if (!head || (head.settledBy === state.takenAt && !state.resolved)) return [];
      const { parts } = await readStreams(store, this.#prefix);
      const fateOf = fateOfTries(spec, (await readAllSteps(store, id)).records);
      // What was read may belong to a retry, whose worker does the resets.
      if ((await readTask(store, id))?.stateRevision !== stateRevision) return [];
      return [...parts].flatMap(([part, { name, round, reset, step, fence, once, input }]) => {
        if (name !== this.#name || reset || round !== roundOf(spec)) return [];
        // A part written outside of a step is invalid if no replay continues it (`once`). A step's
        // part is valid only if its try succeeded and did not lose a race.
        if (step === undefined) return once && input === "" ? part : [];
        const { is, hasLost } = fateOf(step, fence);
        return is === "succeeded" && !hasLost ? [] : part;
      });
    });
  }

  async #valuesIn(entry: Entry): Promise<readonly unknown[]> {
    const { count, values = [] } = decodeStreamEntry(entry.value);
    const plain = Array.isArray(values) ? values : await this.#deps.coder.decode(values);
    if (Array.isArray(plain) && plain.length === count) return plain;
    throw malformed("values");
  }

  #read<T>(read: (store: Store) => Promise<T>): Promise<T> {
    const { store } = this.#deps.streams;
    return withRetry(this.#deps, this.#signal, () => read(store));
  }
}
