/**
 * With `ctx.run(…, { streams: true })`, a workflow *shows* the streams of a child to its own
 * readers (rule 7 of `docs/guides/streams.md`), and that child may show its children. A reader
 * keeps this tree in memory, as one {@link ShownTask} per task. It calls `refresh` to load the
 * tree, passes the changes from its watch to `apply`, and calls `refresh` again when something is
 * *stale*.
 *
 * A task's streams are stored as one *head* record, and one record for each *part*: the chunks that
 * one piece of work, such as a try of a step, has written. To *reset* a part tells readers to drop
 * its chunks.
 *
 * For each shown child, the workflow stores a *link*: a part of its special stream {@link LINKS}.
 * The child knows nothing of that, and stays the only writer of its streams. Resetting a link drops
 * all chunks of the child and its descendants. If the child is shown again, it gets a new link and
 * new part ids.
 *
 * When a retry or `again()` discards (*forgets*) the child's step, the child is removed. Before
 * that, its parts are listed in the link's field `below`, so that readers still know what to drop.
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

/** The workflow that shows a task, and the id of its link to that task. */
interface Link {
  readonly parent: ShownTask;
  readonly id: string;
}

/** A task with the children that it shows, as they were last read. */
export class ShownTask {
  readonly id: string;
  /**
   * `undefined` if the task has not been created yet or was removed, or if its link has `below`.
   */
  task: StoredTask | undefined;
  /** The head and the part records of its streams. */
  streams: StoredStreams | undefined;
  /** The children that it shows, by the ids of their links. */
  children: Map<string, ShownTask> = new Map();
  /** For each of its links that was reset: the revision of that reset. */
  readonly resets: Map<string, Revision> = new Map();
  /** The task had succeeded before its streams were read, so they are complete. */
  isComplete = false;
  /** `undefined` for the root of the tree. */
  readonly #parentLink: Link | undefined;
  #isStale = true;
  /** The links below which {@link refresh} has something to read. */
  readonly #staleLinks = new Set<string>();

  /** `origin` is the stored task for the root of the tree, and the parent's link for a child. */
  constructor(id: string, origin: StoredTask | Link) {
    this.id = id;
    if ("parent" in origin) this.#parentLink = origin;
    else this.task = origin;
  }

  /** Whether the next {@link refresh} reads this task again. */
  get isStale(): boolean {
    return this.#isStale;
  }

  /** The prefix of the keys of its streams. */
  get prefix(): string | undefined {
    return this.task && streamsPrefix(this.id, this.task.createRevision);
  }

  /** The record of one of its links. */
  link(id: string): StreamPartRecord {
    return this.streams?.parts.get(id) as StreamPartRecord;
  }

  markStale(): void {
    this.#isStale = true;
    this.#markAncestorsStale();
  }

  /**
   * Applies a change of the head or of a part's record, which must come from a watch without gaps.
   * Returns the id of the part, if one has changed. If other keys may have changed too, it marks
   * the task as stale instead.
   */
  apply(entry: Entry): string | undefined {
    const { streams, prefix = "" } = this;
    if (this.#isStale || entry.modRevision <= (streams?.revision ?? 0)) return undefined;
    if (!streams?.head) return void this.markStale();
    const id = entry.key.slice(streamHeadKey(prefix).length);
    if (id === "") {
      // This is the head, which is rewritten with every part record, usually unchanged. Only if its
      // content has changed may other keys have been deleted.
      if (headContentOf(decodeStreamHead(entry.value)) !== headContentOf(streams.head))
        this.markStale();
      else streams.headRevision = entry.modRevision;
      return undefined;
    }
    const record = decodeStreamPart(entry.value);
    if (record.below) return void this.markStale();
    streams.parts.set(id, record);
    streams.records.set(id, entry);
    if (record.child === undefined) return id;
    // The part is a link. A reset is committed together with the first version of the record that
    // mentions it, so this entry has the revision of the reset.
    if (record.reset && !this.resets.has(id)) this.resets.set(id, entry.modRevision);
    if (!this.children.has(id)) {
      const shown = new ShownTask(`${this.id}/${record.child}`, { parent: this, id });
      this.children.set(id, shown);
      shown.markStale();
    }
    return id;
  }

  /**
   * Reads this task and its descendants, as far as they are stale, and adds those that it has read
   * to `read`. Returns whether any of them does not exist. If a missing child may have been
   * removed, this task is read again, because its link may now list the child's parts.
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
      this.#isStale = await this.#mayHaveBeenRemoved(withRetry, missing);
    } while (this.#isStale);
    return isMissing || !this.task;
  }

  /**
   * Once the workflow has succeeded, treats its links to unsuccessful children as reset at its end.
   * Normally the worker has stored these resets, and noted that in `settledBy`. compat(data): a
   * resolve or an older version does not.
   *
   * All tasks must be up to date as of the revision `known`. Returns whether it has reset a link.
   */
  settle(known: Revision): boolean {
    const { state, stateRevision = 0 } = this.task ?? {};
    if (!state || !this.#hadSucceeded(known)) return false;
    const before = this.resets.size;
    const isSettled = this.streams?.head?.settledBy === state.takenAt && !state.resolved;
    for (const [link, { task }] of this.children) {
      // For a child that no longer exists, trust the stored resets only if the worker made them.
      const hasSucceeded = task ? task.state?.state === "succeeded" : isSettled;
      if (!hasSucceeded && !this.resets.has(link)) this.resets.set(link, stateRevision);
    }
    return this.resets.size > before;
  }

  /**
   * Whether the task is gone, or its removal has begun. A removal deletes children first, so it
   * shows as a workflow that has succeeded by the revision `known` but lacks a child that it shows.
   */
  isRemoved(known: Revision): boolean {
    if (!this.#hadSucceeded(known)) return !this.task;
    const isShown = (link: string) => !this.resets.has(link) && !this.hasLost(link);
    return [...this.children].some(([link, child]) => isShown(link) && child.isRemoved(known));
  }

  /** Whether {@link refresh} has something to read. */
  get hasStale(): boolean {
    return this.#isStale || this.#staleLinks.size > 0;
  }

  /**
   * Whether the child of a link was forgotten and removed, and the link does not list its parts.
   */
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

  /**
   * Its own parts and those of its shown descendants, whose ids are prefixed with that of their
   * link. Returns `undefined` if some are no longer known: a stream's *floor* has risen, which
   * means that old entries were deleted, or a child was lost.
   */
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

  /** Notes in every ancestor which of its links leads to this task, so that `refresh` gets here. */
  #markAncestorsStale(): void {
    if (!this.#parentLink) return;
    const { parent, id } = this.#parentLink;
    parent.#staleLinks.add(id);
    parent.#markAncestorsStale();
  }

  /**
   * Whether a task that is missing below these links may have been removed, as opposed to not
   * created yet. That is possible if this workflow is gone or has ended, if it has forgotten the
   * child, or if a link has changed: a child's parts are listed in its link before any task below
   * it is removed.
   */
  async #mayHaveBeenRemoved(withRetry: RetryingRead, links: readonly string[]): Promise<boolean> {
    const headKey = streamHeadKey(this.prefix ?? "");
    const changes = await mapConcurrent(links, async (id) => {
      const entry = await withRetry((store) => store.get(headKey + id));
      return entry?.modRevision !== this.streams?.records.get(id)?.modRevision;
    });
    const task = await this.#readOwnTask(withRetry);
    if (!task?.state || task.createRevision !== this.task?.createRevision) return true;
    const isGone = (id: string) => isForgotten(task.spec, this.link(id).child ?? "");
    return changes.includes(true) || isFinal(task.state.state) || links.some(isGone);
  }

  /** Reads the task and its streams, and rebuilds `children` from its links. */
  async #read(withRetry: RetryingRead): Promise<void> {
    this.#isStale = false;
    const before = this.task ?? (await this.#readOwnTask(withRetry));
    const prefix = before && streamsPrefix(this.id, before.createRevision);
    const streams = prefix === undefined ? undefined : await this.#readStreams(withRetry, prefix);
    // Read the task once more. Streams are deleted after their task, so they were whole if the same
    // task is still there.
    const after = streams?.head || this.task ? await this.#readOwnTask(withRetry) : before;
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
        // The child may be partly removed, so it is not read. The list in its link stands for it.
        shown.#isStale = false;
        shown.isComplete = true;
      }
      if (shown.hasStale) this.#staleLinks.add(id);
      this.children.set(id, shown);
    }
    for (const id of this.resets.keys()) if (!this.children.has(id)) this.resets.delete(id);
  }

  /** Reads the head and the parts, and looks up the revision of each new reset of a link. */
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

  /**
   * Reads this task. An unrelated task may have the id of a step, and must not be shown. So a child
   * counts only if it names the parent, and was created after it.
   */
  async #readOwnTask(withRetry: RetryingRead): Promise<StoredTask | undefined> {
    const { task } = await withRetry((store) => readRecords(store, this.id));
    if (!task || !this.#parentLink) return task;
    const parent = this.#parentLink.parent.task;
    const isStep = parent && task.spec.parent?.id === parent.id;
    return isStep && task.createRevision > parent.createRevision ? task : undefined;
  }
}

/** The content of a head as a string, for comparison. */
function headContentOf({ floors, firstRound, settledBy, shows }: StreamHead): string {
  return JSON.stringify([floors, firstRound, settledBy, shows]);
}
