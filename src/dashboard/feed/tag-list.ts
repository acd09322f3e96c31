/**
 * A live, paginated list of the tasks with one tag, which the task feed sends to a browser. `pages`
 * lists the ids, reads each task, yields the page, waits for a change, and repeats.
 *
 * The tag is watched before its index is read, and each task before it is read, so no change is
 * missed. While nothing changes, nothing is read, with one exception: whether a task's cost fits
 * its budget (its "fit") is polled, because the watch does not report that.
 */

import type { App } from "../../app/app.ts";
import { mapConcurrent } from "../../base/async/map-concurrent.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import type { Clock } from "../../base/time/clock.ts";
import { requireInteger } from "../../base/values/options.ts";
import { type BudgetFit, budgetFit, RECHECK_MS } from "../../broker/limits/over-budget.ts";
import type { FollowedTasks, ListedTask } from "../../client/feed-answers.ts";
import { readTask, type StoredTask } from "../../task/read/task-reader.ts";
import { viewOf } from "../../task/read/view.ts";
import { listedTask } from "./customer-view.ts";
import { covers, type Grant } from "./grant.ts";
import type { ListListener, ListWatch } from "./list-watch.ts";
import { FeedRefusal } from "./refusal.ts";

const LIMIT_DEFAULT = 20;
const LIMIT_MAX = 100;
/** Changes within this time are sent together. */
const PAUSE_MS = 200;

/** The page that a query asks for. */
export class TagList implements ListListener {
  readonly #app: App;
  readonly #watch: ListWatch;
  readonly #grant: Grant;
  /** A poll reads the page once, and watches nothing. */
  readonly #isPoll: boolean;
  readonly #filter: { readonly tag: string; readonly limit: number; readonly cursor?: string };
  readonly #wakeup = new Wakeup();
  /** By id, in the page's order; `undefined` if the task has not been read, or is gone. */
  #rows = new Map<string, ListedTask | undefined>();
  readonly #changedIds = new Set<string>();
  /** The tasks whose status depends on a budget, each with the result of its last check. */
  readonly #budgetFits = new Map<string, readonly [StoredTask, BudgetFit]>();
  #cursor: string | undefined;
  #areIdsCurrent = false;
  #failure: { readonly error: unknown } | undefined;

  constructor(app: App, watch: ListWatch, grant: Grant, query: URLSearchParams) {
    const { tag } = grant;
    if (tag === undefined) {
      throw new FeedRefusal(403, "The token is for one task. A list needs feed.token({ tag }).");
    }
    const given = query.get("limit") ?? `${LIMIT_DEFAULT}`;
    const limit = requireInteger("limit", /^\d+$/.test(given) ? +given : given, 1, LIMIT_MAX);
    const cursor = query.get("cursor");
    this.#app = app;
    this.#watch = watch;
    this.#grant = grant;
    this.#isPoll = query.has("poll");
    this.#filter = { tag, limit, ...(cursor !== null && { cursor }) };
  }

  changed(id?: string): void {
    if (id === undefined) this.#areIdsCurrent = false;
    else this.#changedIds.add(id);
    this.#wakeup.wake();
  }

  failed(error: unknown): void {
    this.#failure = { error };
    this.#wakeup.wake();
  }

  /** The page now and after changes, until `signal` aborts. */
  async *pages(clock: Clock, signal: AbortSignal): AsyncGenerator<FollowedTasks, void> {
    // Also clean up on abort: `finally` never runs if the reader stops pulling.
    const leave = () => this.#watch.leave(this);
    signal.addEventListener("abort", leave);
    try {
      await this.#listen();
      while (!signal.aborted) {
        if (this.#failure) throw this.#failure.error;
        if (!this.#areIdsCurrent) await this.#list();
        if (!(await this.#readRows())) {
          // A task has disappeared, so list again to fill the page.
          await this.#list();
          if (!(await this.#readRows())) this.changed();
        }
        if (signal.aborted) return;
        yield { items: [...this.#rows.values()].flatMap((row) => row ?? []), cursor: this.#cursor };
        if (this.#isPoll) return;
        await clock.sleep(PAUSE_MS, signal).catch(() => {});
        await this.#untilChange(clock, signal);
      }
    } finally {
      signal.removeEventListener("abort", leave);
      leave();
    }
  }

  /** Waits for the watch to report a change, or for a task's budget check to give a new result. */
  async #untilChange(clock: Clock, signal: AbortSignal): Promise<void> {
    const isDirty = () =>
      signal.aborted || this.#failure || !this.#areIdsCurrent || this.#changedIds.size;
    for (const id of this.#budgetFits.keys()) if (!this.#rows.has(id)) this.#budgetFits.delete(id);
    if (this.#budgetFits.size === 0) return this.#wakeup.wait(signal);
    while (!isDirty()) {
      await this.#wakeup.waitFor(RECHECK_MS, clock, signal);
      if (isDirty()) return;
      await mapConcurrent([...this.#budgetFits], async ([id, [task, before]]) => {
        const fit = await budgetFit(this.#app.services.store, task).catch(() => before);
        if (fit !== before) this.#changedIds.add(id);
      });
    }
  }

  async #listen(): Promise<void> {
    if (this.#isPoll) return;
    await this.#watch.listen(this.#app, this, this.#filter.tag, [...this.#rows.keys()]);
  }

  /** Reads the page's ids, keeps the rows that are already known, and watches the new ids. */
  async #list(): Promise<void> {
    this.#areIdsCurrent = true;
    const { items, cursor } = await this.#app.tasks.list(this.#filter);
    this.#rows = new Map(items.map(({ id }) => [id, this.#rows.get(id)]));
    this.#cursor = cursor;
    await this.#listen();
  }

  /** Reads the rows that are new or have changed. Returns false if a task has left the page. */
  async #readRows(): Promise<boolean> {
    const stale = [...this.#rows].filter(([id, row]) => !row || this.#changedIds.has(id));
    this.#changedIds.clear();
    await mapConcurrent(stale, async ([id]) => {
      const task = await readTask(this.#app.services.store, id);
      const isOwn = task && covers(this.#grant, viewOf(task));
      const fit = isOwn ? await budgetFit(this.#app.services.store, task) : "unaffected";
      if (task && fit !== "unaffected") this.#budgetFits.set(id, [task, fit]);
      else this.#budgetFits.delete(id);
      this.#rows.set(id, isOwn ? listedTask(task, this.#grant, fit) : undefined);
    });
    return [...this.#rows.values()].every(Boolean);
  }
}
