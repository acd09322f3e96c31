/**
 * A workflow can show its children's streams to its own readers, so one reader merges a tree of
 * streams. This file holds that tree for `shown-reading.ts`, and answers which stream comes next.
 *
 * A *log* (`ShownLog`) is the reader's buffer for one task's stream. A *link* is the record by
 * which a parent shows one child. A *position* is a sortable string that orders events across all
 * logs. The logs are indexed by parent, by task, and in a heap by next position, so a change of one
 * log needs no pass over the others.
 */
import { Heap } from "../base/collections/heap.ts";
import type { ShownTask } from "../task/steps/shown-tasks.ts";
import { LAST_POSITION, ShownLog } from "./shown-log.ts";

/** A tree of logs, which also knows their order. Call {@link moved} after each change of a log. */
export class ShownLogs {
  readonly root: ShownLog;
  /** The name of the stream that is being read. */
  readonly #name: string;
  /** For each log, its child logs by link id. */
  readonly #children = new Map<ShownLog, Map<string, ShownLog>>();
  /** A task that is shown again after a reset has several links, and so several logs. */
  readonly #byTask = new Map<string, Set<ShownLog>>();
  /**
   * The logs by next position (`key`). When a log moves, its old item stays in the heap, and is
   * dropped once it reaches the top and disagrees with `#positions`.
   */
  readonly #heap = new Heap<{ readonly key: string; readonly log: ShownLog }>();
  readonly #positions = new Map<ShownLog, string>();
  readonly #nonEmpty = new Set<ShownLog>();

  constructor(task: ShownTask, name: string) {
    this.#name = name;
    this.root = this.#add(new ShownLog(task, name));
  }

  get all(): ShownLog[] {
    return [...this.#children.keys()];
  }

  /** How many logs have buffered entries. */
  get filled(): number {
    return this.#nonEmpty.size;
  }

  /** The log with the lowest next position, if any has one. */
  get first(): ShownLog | undefined {
    for (let item = this.#heap.first; item; item = this.#heap.first) {
      if (this.#positions.get(item.log) === item.key) return item.log;
      this.#heap.removeFirst();
    }
    return undefined;
  }

  has(log: ShownLog): boolean {
    return this.#children.has(log);
  }

  ofTask(id: string): ShownLog[] {
    return [...(this.#byTask.get(id) ?? [])];
  }

  /** Updates the indexes after the log's next position or its buffer has changed. */
  moved(log: ShownLog): void {
    const key = log.next;
    if (key !== LAST_POSITION && key !== this.#positions.get(log)) this.#heap.add({ key, log });
    this.#positions.set(log, key);
    if (log.entries.length > 0) this.#nonEmpty.add(log);
    else this.#nonEmpty.delete(log);
  }

  /**
   * Updates a log and its descendants from their tasks' records, and adds each to `touched`.
   * `position` is how far the reader has got.
   */
  update(log: ShownLog, position: string, touched: Set<ShownLog>): void {
    if (!this.has(log) || touched.has(log)) return;
    touched.add(log);
    log.update(position);
    this.moved(log);
    const links = new Set([...(this.#children.get(log)?.keys() ?? []), ...log.of.children.keys()]);
    for (const link of links) this.updateLink(log, link, position, touched);
  }

  /**
   * Brings the child log under one link in line with the task's records: creates, replaces, removes
   * or updates it. Does nothing if `link` is the id of an ordinary part of the stream.
   */
  updateLink(log: ShownLog, link: string, position: string, touched: Set<ShownLog>): void {
    const below = this.#children.get(log);
    const [existing, child] = [below?.get(link), log.of.children.get(link)];
    if (existing && existing.of !== child) {
      below?.delete(link);
      this.#remove(existing, touched);
    }
    if (!below || !child) return;
    const shown = below.get(link) ?? this.#add(new ShownLog(child, this.#name, { log, link }));
    below.set(link, shown);
    this.update(shown, position, touched);
  }

  #add(log: ShownLog): ShownLog {
    this.#children.set(log, new Map());
    this.#byTask.set(log.of.id, (this.#byTask.get(log.of.id) ?? new Set()).add(log));
    return log;
  }

  #remove(log: ShownLog, touched: Set<ShownLog>): void {
    touched.add(log);
    for (const each of this.#children.get(log)?.values() ?? []) this.#remove(each, touched);
    for (const each of [this.#children, this.#positions, this.#nonEmpty]) each.delete(log);
    const others = this.#byTask.get(log.of.id);
    others?.delete(log);
    if (others?.size === 0) this.#byTask.delete(log.of.id);
  }
}
