/**
 * Indexes the streams that one reader merges (`shown-log.ts`): by parent, by task, and in a heap by
 * next position. So a change of one stream needs no pass over the others.
 */
import { Heap } from "../base/collections/heap.ts";
import type { ShownTask } from "../task/steps/shown-tasks.ts";
import { LAST_POSITION, ShownLog } from "./shown-log.ts";

/** A tree of logs, which also knows their order. Call {@link moved} after each change of a log. */
export class ShownLogs {
  readonly root: ShownLog;
  readonly #name: string;
  /** For each log, those below it, by the ids of their links. */
  readonly #below = new Map<ShownLog, Map<string, ShownLog>>();
  /** A task that is shown again after a reset has several links, and so several logs. */
  readonly #byTask = new Map<string, Set<ShownLog>>();
  /** Outdated items are removed lazily: `#positions` has the current key of each log. */
  readonly #order = new Heap<{ readonly key: string; readonly log: ShownLog }>();
  readonly #positions = new Map<ShownLog, string>();
  readonly #filled = new Set<ShownLog>();

  constructor(task: ShownTask, name: string) {
    this.#name = name;
    this.root = this.#add(new ShownLog(task, name));
  }

  get all(): ShownLog[] {
    return [...this.#below.keys()];
  }

  /** How many logs hold entries. */
  get filled(): number {
    return this.#filled.size;
  }

  /** The log with the lowest next position, if any has one. */
  get first(): ShownLog | undefined {
    for (let item = this.#order.first; item; item = this.#order.first) {
      if (this.#positions.get(item.log) === item.key) return item.log;
      this.#order.removeFirst();
    }
    return undefined;
  }

  has(log: ShownLog): boolean {
    return this.#below.has(log);
  }

  ofTask(id: string): ShownLog[] {
    return [...(this.#byTask.get(id) ?? [])];
  }

  moved(log: ShownLog): void {
    const key = log.next;
    if (key !== LAST_POSITION && key !== this.#positions.get(log)) this.#order.add({ key, log });
    this.#positions.set(log, key);
    if (log.entries.length > 0) this.#filled.add(log);
    else this.#filled.delete(log);
  }

  /** Updates a log and all below it from their tasks, and adds each to `touched`. */
  update(log: ShownLog, position: string, touched: Set<ShownLog>): void {
    if (!this.has(log) || touched.has(log)) return;
    touched.add(log);
    log.update(position);
    this.moved(log);
    const links = new Set([...(this.#below.get(log)?.keys() ?? []), ...log.of.children.keys()]);
    for (const link of links) this.updateLink(log, link, position, touched);
  }

  /** The same for what is below one part of a log, if that is or was a link. */
  updateLink(log: ShownLog, link: string, position: string, touched: Set<ShownLog>): void {
    const below = this.#below.get(log);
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
    this.#below.set(log, new Map());
    this.#byTask.set(log.of.id, (this.#byTask.get(log.of.id) ?? new Set()).add(log));
    return log;
  }

  #remove(log: ShownLog, touched: Set<ShownLog>): void {
    touched.add(log);
    for (const each of this.#below.get(log)?.values() ?? []) this.#remove(each, touched);
    for (const each of [this.#below, this.#positions, this.#filled]) each.delete(log);
    const others = this.#byTask.get(log.of.id);
    others?.delete(log);
    if (others?.size === 0) this.#byTask.delete(log.of.id);
  }
}
