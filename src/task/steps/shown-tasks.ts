/**
 * With `ctx.run(…, { streams: true })`, a workflow *shows* the streams of a child to its own
 * readers, and that child may show its children. A reader keeps this tree in memory, as one
 * {@link ShownTask} per task. It loads the tree with `refresh`, passes the changes from its watch
 * to `apply`, and calls `refresh` again whenever `needsRefresh` says so. `stream-records.ts`
 * explains heads, parts and resets.
 *
 * For each shown child, the workflow stores a *link*: a part of its special stream {@link LINKS}.
 * Say `report` runs the child `draft`, which writes chunks:
 *
 * 1. The link `L1` names `report/draft`. Readers of `report` get the child's part `P` as `L1.P`.
 * 2. The child fails, so `L1` is reset, which drops all chunks of the child and its descendants.
 * 3. A retry discards the step. Before the child is removed, its parts are listed in the field
 *    `below` of `L1`, so that readers still know what to drop. A new child gets a new link.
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
  /** `undefined` if the task does not exist yet or any more, or if its link lists its parts. */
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
  /** The links that lead to a stale descendant. */
  readonly #linksToStale = new Set<string>();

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
    const isHead = id === "";
    if (isHead) {
      // The head is rewritten with every part record, usually unchanged. Only if its content has
      // changed may other keys have been deleted.
      const isSame = headContentOf(decodeStreamHead(entry.value)) === headContentOf(streams.head);
      if (isSame) streams.headRevision = entry.modRevision;
      else this.markStale();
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
   * Reads the stale tasks of this subtree, and adds them to `read`. Returns whether any task of the
   * subtree that it has visited does not exist.
   */
  async refresh(withRetry: RetryingRead, read: Set<ShownTask> = new Set()): Promise<boolean> {
    let lacksDescendant = false;
    do {
      if (this.#isStale) {
        await this.#read(withRetry);
        read.add(this);
      }
      const links = [...this.#linksToStale];
      this.#linksToStale.clear();
      const lacksTask = await mapConcurrent(links, async (id) =>
        this.children.get(id)?.refresh(withRetry, read),
      );
      const brokenLinks = links.filter((_, index) => lacksTask[index]);
      if (brokenLinks.length === 0) break;
      lacksDescendant = true;
      // If a child was removed, its link may now list its parts, so this task is read again.
      this.#isStale = await this.#mayHaveBeenRemoved(withRetry, brokenLinks);
    } while (this.#isStale);
    return lacksDescendant || !this.task;
  }

  /**
   * Once the workflow has succeeded, treats its links to unsuccessful children as reset at its end.
   * Normally the worker has stored these resets, and noted that in `settledBy`. They are missing if
   * a person has resolved the workflow. compat(data): older versions did not store them either.
   *
   * All tasks must be up to date as of the revision `upToDateAt`. Returns whether it has reset a
   * link.
   */
  resetFailedLinks(upToDateAt: Revision): boolean {
    const { state, stateRevision = 0 } = this.task ?? {};
    if (!state || !this.#hadSucceeded(upToDateAt)) return false;
    const before = this.resets.size;
    const hasStoredResets = this.streams?.head?.settledBy === state.takenAt && !state.resolved;
    for (const [link, { task }] of this.children) {
      // For a child that no longer exists, trust the stored resets only if the worker made them.
      const hasSucceeded = task ? task.state?.state === "succeeded" : hasStoredResets;
      if (!hasSucceeded && !this.resets.has(link)) this.resets.set(link, stateRevision);
    }
    return this.resets.size > before;
  }

  /**
   * Whether the task is gone, or its removal has begun. A removal deletes children first, so it
   * shows as a workflow that has succeeded by the revision `upToDateAt` but lacks a child that it
   * shows.
   */
  isRemoved(upToDateAt: Revision): boolean {
    if (!this.#hadSucceeded(upToDateAt)) return !this.task;
    const isShown = (link: string) => !this.resets.has(link) && !this.hasUnknownParts(link);
    return [...this.children].some(([link, child]) => isShown(link) && child.isRemoved(upToDateAt));
  }

  /** Whether {@link refresh} has something to read. */
  get needsRefresh(): boolean {
    return this.#isStale || this.#linksToStale.size > 0;
  }

  /** Whether a link's child was discarded and removed, and the link does not list its parts. */
  hasUnknownParts(link: string): boolean {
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
   * link. Returns `undefined` if some are no longer known, because old entries of a stream were
   * deleted or a child was removed without a list of its parts.
   */
  get parts(): PartBelow[] | undefined {
    if (Object.values(this.streams?.head?.floors ?? {}).some(Boolean)) return undefined;
    const all: PartBelow[] = [];
    for (const [id, { name, below = [] }] of this.streams?.parts ?? []) {
      const child = this.children.get(id);
      const shown = child?.task ? child.parts : below;
      if (!shown || (child && this.hasUnknownParts(id))) return undefined;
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
    parent.#linksToStale.add(id);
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
    const isDiscarded = (id: string) => isForgotten(task.spec, this.link(id).child ?? "");
    return changes.includes(true) || isFinal(task.state.state) || links.some(isDiscarded);
  }

  /** Reads the task and its streams, and rebuilds `children` from its links. */
  async #read(withRetry: RetryingRead): Promise<void> {
    this.#isStale = false;
    const earlier = this.task ?? (await this.#readOwnTask(withRetry));
    const prefix = earlier && streamsPrefix(this.id, earlier.createRevision);
    const streams = prefix === undefined ? undefined : await this.#readStreams(withRetry, prefix);
    // Streams are deleted after their task, so they were whole if the same task is still there. A
    // task that was just read for the first time, and has no streams, need not be checked.
    const mustConfirm = streams?.head || this.task;
    const latest = mustConfirm ? await this.#readOwnTask(withRetry) : earlier;
    const isSameTask = latest?.createRevision === earlier?.createRevision;
    this.task = isSameTask ? latest : undefined;
    this.streams = this.task && streams;
    this.isComplete =
      earlier?.state?.state === "succeeded" && this.task?.stateRevision === earlier.stateRevision;
    this.#rebuildChildren();
  }

  #rebuildChildren(): void {
    const previous = this.children;
    this.children = new Map();
    for (const [id, { child, below }] of this.streams?.parts ?? []) {
      if (child === undefined) continue;
      const reused = below ? undefined : previous.get(id);
      const shown = reused ?? new ShownTask(`${this.id}/${child}`, { parent: this, id });
      if (below) {
        // The child may be partly removed, so it is not read. The list in its link stands for it.
        shown.#isStale = false;
        shown.isComplete = true;
      }
      if (shown.needsRefresh) this.#linksToStale.add(id);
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

function headContentOf({ floors, firstRound, settledBy, shows }: StreamHead): string {
  return JSON.stringify([floors, firstRound, settledBy, shows]);
}
