/**
 * The tasks whose streams a workflow shows (rule 7 of `docs/reference/stream-rules.md`).
 *
 * For each shown child, the workflow stores a link: a part of its stream {@link LINKS}. The child
 * knows nothing of that, and stays the only writer of its streams. The reset of a link resets all
 * that is below it. If the child counts again, it gets a new link, and so its parts get new ids.
 */

import { inLanes } from "../../base/async/lanes.ts";
import { listAll } from "../../coordination/follower.ts";
import { StoreSince } from "../../store/read-since.ts";
import type { Revision, Store } from "../../store/store.ts";
import {
  LINKS,
  parseStreamEntryKey,
  streamEntriesRange,
  streamsPrefix,
} from "../keys/stream-keys.ts";
import { readRecords, type StoredTask } from "../read/task-reader.ts";
import { isForgotten } from "./forgotten-steps.ts";
import {
  type PartBelow,
  readStreams,
  type StoredStreams,
  type StreamPartRecord,
} from "./stream-records.ts";

/** Reads from the store. Each read is at least as recent as all that have ended before it. */
export class OrderedReads {
  since: Revision;
  readonly #store: Store;
  readonly #patiently: <T>(read: () => Promise<T>) => Promise<T>;

  constructor(store: Store, since: Revision, patiently: <T>(read: () => Promise<T>) => Promise<T>) {
    this.#store = store;
    this.since = since;
    this.#patiently = patiently;
  }

  async read<T>(read: (store: Store) => Promise<T>, revisionOf?: (got: T) => Revision): Promise<T> {
    const got = await this.#patiently(() => read(new StoreSince(this.#store, this.since)));
    this.since = Math.max(this.since, revisionOf?.(got) ?? 0);
    return got;
  }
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
  /** The next {@link refresh} reads it. */
  isStale = true;
  /** It had succeeded before its streams were read, so they are complete. */
  isComplete = false;
  readonly #parent: ShownTask | undefined;

  /** `origin`: the task itself, or the one that shows it. */
  constructor(id: string, origin: StoredTask | ShownTask) {
    this.id = id;
    if (origin instanceof ShownTask) this.#parent = origin;
    else this.task = origin;
  }

  get prefix(): string | undefined {
    return this.task && streamsPrefix(this.id, this.task.createRevision);
  }

  /** The record of one of its links. */
  link(id: string): StreamPartRecord {
    return this.streams?.parts.get(id) as StreamPartRecord;
  }

  /** Reads what is stale, here and below. Returns whether a task was found to be missing. */
  async refresh(reads: OrderedReads): Promise<boolean> {
    if (this.isStale) await this.#read(reads);
    let isMissing = false;
    for (;;) {
      const stale = [...this.children.values()].filter((child) => child.hasStale);
      if (!(await inLanes(stale, (child) => child.refresh(reads))).includes(true)) break;
      // The parts of a child are listed in its link before any task below that is removed.
      await this.#read(reads);
      isMissing = true;
    }
    return isMissing || !this.task;
  }

  /**
   * If it has succeeded without a worker that resets links, as by a resolve or an older version:
   * takes the links to the children that have not succeeded for reset at its end; compat(data). All
   * tasks must be current as of `known`.
   */
  settle(known: Revision): void {
    const { state, stateRevision = 0 } = this.task ?? {};
    if (!state || !this.#hadSucceeded(known)) return;
    const isSettled = this.streams?.head?.settledBy === state.takenAt && !state.resolved;
    for (const [link, { task }] of this.children) {
      const counts = task ? task.state?.state === "succeeded" : isSettled;
      if (!counts && !this.resets.has(link)) this.resets.set(link, stateRevision);
    }
  }

  /** Whether it is gone, or has succeeded and lacks a child that counts: its removal has begun. */
  isRemoved(known: Revision): boolean {
    if (!this.#hadSucceeded(known)) return !this.task;
    const counts = (link: string) => !this.resets.has(link) && !this.hasLost(link);
    return [...this.children].some(([link, child]) => counts(link) && child.isRemoved(known));
  }

  /** Whether {@link refresh} has something to read. */
  get hasStale(): boolean {
    return this.isStale || [...this.children.values()].some((child) => child.hasStale);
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

  async #read(reads: OrderedReads): Promise<void> {
    this.isStale = false;
    const before = this.task ?? (await this.#find(reads));
    const prefix = before && streamsPrefix(this.id, before.createRevision);
    const streams = prefix === undefined ? undefined : await this.#readStreams(reads, prefix);
    // Streams are deleted after their task. So they were whole if the task is still there.
    const after = streams?.head || this.task ? await this.#find(reads) : before;
    this.task = after?.createRevision === before?.createRevision ? after : undefined;
    this.streams = this.task && streams;
    this.isComplete =
      before?.state?.state === "succeeded" && this.task?.stateRevision === before.stateRevision;
    const known = this.children;
    this.children = new Map();
    for (const [id, { child, below }] of this.streams?.parts ?? []) {
      if (child === undefined) continue;
      const shown = (!below && known.get(id)) || new ShownTask(`${this.id}/${child}`, this);
      // It may be partly removed, so only the list counts.
      if (below) Object.assign(shown, { isStale: false, isComplete: true });
      this.children.set(id, shown);
    }
    for (const id of this.resets.keys()) if (!this.children.has(id)) this.resets.delete(id);
  }

  async #readStreams(reads: OrderedReads, prefix: string): Promise<StoredStreams> {
    const streams = await reads.read(
      (store) => readStreams(store, prefix),
      ({ revision }) => revision,
    );
    const isNew = ([id, { child, reset }]: [string, StreamPartRecord]) =>
      child !== undefined && reset !== undefined && !this.resets.has(id);
    if (![...streams.parts].some(isNew)) return streams;
    const range = streamEntriesRange(prefix, LINKS);
    for (const { key, modRevision } of (await reads.read((store) => listAll(store, range)))
      .entries) {
      const { offset, part } = parseStreamEntryKey(key);
      if (streams.parts.get(part)?.reset === offset) this.resets.set(part, modRevision);
    }
    return streams;
  }

  /** Another task may have the id of a step, and must not be shown. */
  async #find(reads: OrderedReads): Promise<StoredTask | undefined> {
    const { task } = await reads.read(
      (store) => readRecords(store, this.id),
      ({ readRevision }) => readRevision,
    );
    if (!task || !this.#parent) return task;
    const parent = this.#parent.task;
    const isStep = parent && task.spec.parent?.id === parent.id;
    return isStep && task.createRevision > parent.createRevision ? task : undefined;
  }
}
