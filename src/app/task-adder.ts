/**
 * `app.addTasks`: takes tasks through the steps that those of `createApp` go through.
 *
 * A call checks its tasks on a copy of the registry, then stores their limits, and only then
 * changes the app, in one synchronous step. So a call that fails adds nothing, and a worker is
 * created with all tasks of a call and their limits, or with none. Calls run one after the other,
 * because each is checked against the tasks of those before it.
 */

import { PendingCalls } from "../base/async/pending-calls.ts";
import { InvalidOptionsError } from "../base/errors.ts";
import { limitsOfTasks } from "../broker/limits/declare-limits.ts";
import type { Store } from "../store/store.ts";
import { StoreClosedError } from "../store/store-errors.ts";
import { ADDED_TO, signatureOf } from "../task/define/app-definition.ts";
import type { RegisteredTask } from "../task/define/task.ts";
import type { LayoutMonitor } from "../task/processes/layout-monitor.ts";
import { type AppPlan, layoutNeedsOf, requireTasks } from "./app-options.ts";
import { checkClasses, type Declared, withLimits } from "./declare-app.ts";
import { isTestApp } from "./open-tests.ts";

const CLOSED = "The app is closed. Call addTasks() before app.close().";
const IN_REPLAY =
  "A replayed handler cannot add tasks, because the app would keep them. Call addTasks() in a " +
  "step, or outside of the handler.";

/** The parts of an open app that adding tasks needs. */
interface AdderDeps {
  readonly plan: AppPlan;
  readonly store: Store;
  readonly layout: LayoutMonitor;
  isClosed(): boolean;
  /** Connects the new tasks to the app. `served` also has their declarations. */
  bind(tasks: readonly RegisteredTask[], served: readonly RegisteredTask[]): void;
}

/** Adds tasks to one open app. */
export class TaskAdder {
  /** What the app has declared so far. */
  declared: Declared;
  readonly #deps: AdderDeps;
  readonly #calls = new PendingCalls();
  /** That of the app before its first added task. */
  #signature: string | undefined;
  #lastCall: Promise<unknown> = Promise.resolve();

  constructor(deps: AdderDeps, declared: Declared) {
    this.#deps = deps;
    this.declared = declared;
  }

  /** See `app.addTasks`. */
  add(given: readonly RegisteredTask[]): Promise<void> {
    const tasks = [...requireTasks(given)];
    const call = this.#lastCall.then(() => this.#add(tasks));
    this.#lastCall = call.catch(() => {});
    return this.#calls.track(call);
  }

  /** Resolves when the calls in progress have ended; `undefined` if there are none. */
  drained(): Promise<unknown> | undefined {
    return this.#calls.drained();
  }

  async #add(given: readonly RegisteredTask[]): Promise<void> {
    const { plan, isClosed, bind } = this.#deps;
    const { registry, definition } = plan;
    if (isClosed()) throw new StoreClosedError(CLOSED);
    const known = new Set(registry.served);
    const unknown = given.filter((task) => !known.has(task));
    if (unknown.length === 0) return;
    if (plan.isStandIn) throw new InvalidOptionsError(IN_REPLAY);
    const next = registry.copyWith(unknown);
    const tasks = next.tasks.filter((task) => !known.has(task));
    checkClasses(tasks, plan);
    const declared = await this.#declare(tasks, next.tasks);
    if (isClosed()) throw new StoreClosedError(CLOSED);
    registry.add(unknown);
    this.declared = declared;
    const served = next.served.filter((task) => !known.has(task));
    bind(tasks, served);
    this.#signature ??= signatureOf(definition);
    for (const task of tasks) ADDED_TO.set(task, this.#signature);
    // Commands and `testApp({ app })` read the definition. What a test adds ends with that test.
    if (!isTestApp(plan))
      Reflect.set(definition, "tasks", [...(definition.tasks ?? []), ...unknown]);
  }

  /** Stores what the `added` tasks declare. `all` are the app's tasks including these. */
  async #declare(
    added: readonly RegisteredTask[],
    all: readonly RegisteredTask[],
  ): Promise<Declared> {
    const { plan, store, layout } = this.#deps;
    if (plan.isDry) return this.declared;
    const limits = plan.isForCommand ? [] : limitsOfTasks(all);
    // This also refuses a store that has been moved or upgraded since the app opened.
    await layout.open(layoutNeedsOf(added));
    return withLimits(store, plan, this.declared, limits);
  }
}
