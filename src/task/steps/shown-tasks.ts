/**
 * With `ctx.run(…, { streams: true })`, a workflow *shows* the streams of a child to its own
 * readers (rule 7 of `docs/guides/streams.md`). This is a reader's cache of that tree of tasks.
 *
 * For each shown child, the workflow stores a *link*: a part of its stream {@link LINKS}. The child
 * knows nothing of that, and stays the only writer of its streams. Resetting a link tells readers
 * to drop all chunks below it. If the child is shown again, it gets a new link and new part ids.
 */

import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { listAll } from "../../coordination/follower.ts";
import type { Entry, Revision, Store } from "../../store/store.ts";
import {
  LINKS,
  parseStreamEntryKey,
  streamEntriesRange,
  streamHeadKey,
  streamsPrefix,
} from "../keys/stream-keys.ts";
import { readRecords, type StoredTask } from "../read/task-reader.ts";
import { isFinal } from "../records/state.ts";
import { isForgotten } from "./forgotten-steps.ts";
import {
  decodeStreamHead,
  decodeStreamPart,
  type PartBelow,
  readStreams,
  type StoredStreams,
  type StreamHead,
  type StreamPartRecord,
} from "./stream-records.ts";

/** Makes a read of the store, and may repeat it while the store is unavailable. */
export type RetryingRead = <T>(read: (store: Store) => Promise<T>) => Promise<T>;

interface Link {
  readonly parent: ShownTask;
  readonly id: string;
}

/** A task with the children that it shows, as they were last read. */
export class ShownTask {
  readonly id: string;
  /** `undefined` if it has not been created yet, was removed, or its link lists its parts. */
  task: StoredTask | undefined;
  streams: StoredStreams | undefined;
  /** By the ids of their links. */
  children: Map<string, ShownTask> = new Map();
  /** The revisions at which its links were reset. */
  readonly resets: Map<string, Revision> = new Map();
  /** It had succeeded before its streams were read, so they are complete. */
  isComplete = false;
  readonly #above: Link | undefined;
  #isStale = true;
  /** The links below which {@link refresh} has something to read. */
  readonly #staleLinks = new Set<string>();

  /** `origin`: the task itself, or the link that shows it. */
  constructor(id: string, origin: StoredTask | Link) {
    this.id = id;
    if ("parent" in origin) this.#above = origin;
    else this.task = origin;
  }

  /** The next {@link refresh} reads it. */
  get isStale(): boolean {
    return this.#isStale;
  }

  get prefix(): string | undefined {
    return this.task && streamsPrefix(this.id, this.task.createRevision);
  }

  /** The record of one of its links. */
  link(id: string): StreamPartRecord {
    return this.streams?.parts.get(id) as StreamPartRecord;
  }

  markStale(): void {
    this.#isStale = true;
    this.#markLinksStale();
  }

  /**
   * Applies a change of the head or of a part's record, from a watch without gaps. Returns the id
   * of a changed part. Marks the task as stale if other keys may have changed too.
   */
  apply(entry: Entry): string | undefined {
    const { streams, prefix = "" } = this;
    if (this.#isStale || entry.modRevision <= (streams?.revision ?? 0)) return undefined;
    if (!streams?.head) return void this.markStale();
    const id = entry.key.slice(streamHeadKey(prefix).length);
    if (id === "") {
      // The head is written with each record. Only a change of it can stand for deletions.
      if (factsOf(decodeStreamHead(entry.value)) !== factsOf(streams.head)) this.markStale();
      else streams.headRevision = entry.modRevision;
      return undefined;
    }
    const record = decodeStreamPart(entry.value);
    if (record.below) return void this.markStale();
    streams.parts.set(id, record);
    streams.records.set(id, entry);
    if (record.child === undefined) return id;
    // A reset is stored in one commit with the first record that names it.
    if (record.reset && !this.resets.has(id)) this.resets.set(id, entry.modRevision);
    if (!this.children.has(id)) {
      const shown = new ShownTask(`${this.id}/${record.child}`, { parent: this, id });
      this.children.set(id, shown);
      shown.markStale();
    }
    return id;
  }

  /**
   * Reads what is stale, here and below, and adds those tasks to `read`. Returns whether a task was
   * found to be missing.
   */
  async refresh(withRetry: RetryingRead, read: Set<ShownTask> = new Set()): Promise<boolean> {
    let isMissing = false;
    do {
      if (this.#isStale) {
        await this.#read(withRetry);
        read.add(this);
      }
      const links = [...this.#staleLinks];
      this.#staleLinks.clear();
      const found = await mapConcurrent(links, async (id) =>
        this.children.get(id)?.refresh(withRetry, read),
      );
      const missing = links.filter((_, index) => found[index]);
      if (missing.length === 0) break;
      isMissing = true;
      this.#isStale = await this.#mayHaveRemoved(withRetry, missing);
    } while (this.#isStale);
    return isMissing || !this.task;
  }

  /**
   * A worker resets the links to unsuccessful children when the workflow succeeds. A resolve or an
   * older version does not, so this treats them as reset at the workflow's end; compat(data). All
   * tasks must be current as of `known`. Returns whether it has reset a link.
   */
  settle(known: Revision): boolean {
    const { state, stateRevision = 0 } = this.task ?? {};
    if (!state || !this.#hadSucceeded(known)) return false;
    const before = this.resets.size;
    const isSettled = this.streams?.head?.settledBy === state.takenAt && !state.resolved;
    for (const [link, { task }] of this.children) {
      const counts = task ? task.state?.state === "succeeded" : isSettled;
      if (!counts && !this.resets.has(link)) this.resets.set(link, stateRevision);
    }
    return this.resets.size > before;
  }

  /** Whether it is gone, or its removal has begun: it has succeeded and lacks a shown child. */
  isRemoved(known: Revision): boolean {
    if (!this.#hadSucceeded(known)) return !this.task;
    const counts = (link: string) => !this.resets.has(link) && !this.hasLost(link);
    return [...this.children].some(([link, child]) => counts(link) && child.isRemoved(known));
  }

  /** Whether {@link refresh} has something to read. */
  get hasStale(): boolean {
    return this.#isStale || this.#staleLinks.size > 0;
  }

  /** Whether a child was removed, and its link does not list its parts. */
  hasLost(link: string): boolean {
    const { child = "", below } = this.link(link);
    const isMissing = !below && !this.children.get(link)?.task;
    return isMissing && this.task !== undefined && isForgotten(this.task.spec, child);
  }

  /** The names of the streams that it has written or shows. */
  get names(): string[] {
    const shown = [...this.children].filter(([link]) => !this.link(link).reset);
    const own = Object.keys(this.streams?.head?.floors ?? {}).filter((name) => name !== LINKS);
    return [...new Set([...own, ...shown.flatMap(([, child]) => child.names)])];
  }

  /** Its parts, and those that it shows; `undefined` if some of them are no longer known. */
  get parts(): PartBelow[] | undefined {
    if (Object.values(this.streams?.head?.floors ?? {}).some(Boolean)) return undefined;
    const all: PartBelow[] = [];
    for (const [id, { name, below = [] }] of this.streams?.parts ?? []) {
      const child = this.children.get(id);
      const shown = child?.task ? child.parts : below;
      if (!shown || (child && this.hasLost(id))) return undefined;
      if (!child) all.push({ name, part: id, task: this.id });
      for (const each of shown) all.push({ ...each, part: `${id}.${each.part}` });
    }
    return all;
  }

  #hadSucceeded(at: Revision): boolean {
    return this.task?.state?.state === "succeeded" && this.task.stateRevision <= at;
  }

  #markLinksStale(): void {
    if (!this.#above) return;
    const { parent, id } = this.#above;
    parent.#staleLinks.add(id);
    parent.#markLinksStale();
  }

  /**
   * Whether a task that is missing below these links may have been removed, rather than not be
   * created yet. The parts of a child are listed in its link before any task below that is removed.
   */
  async #mayHaveRemoved(withRetry: RetryingRead, links: readonly string[]): Promise<boolean> {
    const headKey = streamHeadKey(this.prefix ?? "");
    const changes = await mapConcurrent(links, async (id) => {
      const entry = await withRetry((store) => store.get(headKey + id));
      return entry?.modRevision !== this.streams?.records.get(id)?.modRevision;
    });
    const task = await this.#find(withRetry);
    if (!task?.state || task.createRevision !== this.task?.createRevision) return true;
    const isGone = (id: string) => isForgotten(task.spec, this.link(id).child ?? "");
    return changes.includes(true) || isFinal(task.state.state) || links.some(isGone);
  }

  async #read(withRetry: RetryingRead): Promise<void> {
    this.#isStale = false;
    const before = this.task ?? (await this.#find(withRetry));
    const prefix = before && streamsPrefix(this.id, before.createRevision);
    const streams = prefix === undefined ? undefined : await this.#readStreams(withRetry, prefix);
    // Streams are deleted after their task. So they were whole if the task is still there.
    const after = streams?.head || this.task ? await this.#find(withRetry) : before;
    this.task = after?.createRevision === before?.createRevision ? after : undefined;
    this.streams = this.task && streams;
    this.isComplete =
      before?.state?.state === "succeeded" && this.task?.stateRevision === before.stateRevision;
    const previous = this.children;
    this.children = new Map();
    for (const [id, { child, below }] of this.streams?.parts ?? []) {
      if (child === undefined) continue;
      const kept = below ? undefined : previous.get(id);
      const shown = kept ?? new ShownTask(`${this.id}/${child}`, { parent: this, id });
      if (below) {
        // It may be partly removed, so only the list counts.
        shown.#isStale = false;
        shown.isComplete = true;
      }
      if (shown.hasStale) this.#staleLinks.add(id);
      this.children.set(id, shown);
    }
    for (const id of this.resets.keys()) if (!this.children.has(id)) this.resets.delete(id);
  }

  async #readStreams(withRetry: RetryingRead, prefix: string): Promise<StoredStreams> {
    const streams = await withRetry((store) => readStreams(store, prefix));
    const isNew = ([id, { child, reset }]: [string, StreamPartRecord]) =>
      child !== undefined && reset !== undefined && !this.resets.has(id);
    if (![...streams.parts].some(isNew)) return streams;
    const range = streamEntriesRange(prefix, LINKS);
    const { entries } = await withRetry((store) => listAll(store, range));
    for (const { key, modRevision } of entries) {
      const { offset, part } = parseStreamEntryKey(key);
      if (streams.parts.get(part)?.reset === offset) this.resets.set(part, modRevision);
    }
    return streams;
  }

  /** Another task may have the id of a step, and must not be shown. */
  async #find(withRetry: RetryingRead): Promise<StoredTask | undefined> {
    const { task } = await withRetry((store) => readRecords(store, this.id));
    if (!task || !this.#above) return task;
    const parent = this.#above.parent.task;
    const isStep = parent && task.spec.parent?.id === parent.id;
    return isStep && task.createRevision > parent.createRevision ? task : undefined;
  }
}

function factsOf({ floors, firstRound, settledBy, shows }: StreamHead): string {
  return JSON.stringify([floors, firstRound, settledBy, shows]);
}
