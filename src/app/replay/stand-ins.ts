/**
 * A replayed handler may use any app of its process, also by `task.delay()`. In its async context,
 * each app forwards its members to a stand-in on a {@link DryStore}. The rest of the process goes
 * on using the real ones.
 */
import type { Store } from "../../store/store.ts";
import { StoreClosedError } from "../../store/store-errors.ts";
import type { HandlerApp } from "../../task/define/context.ts";
import type { AppPlan } from "../app-options.ts";
import { DryStore } from "./dry-store.ts";

/** The stand-ins of one replay. A handler that outlives it finds them closed. */
export class StandIns implements AsyncDisposable {
  readonly #ofOpen = new Map<AppPlan, HandlerApp>();
  readonly #ofUnopened = new Map<AppPlan, Promise<HandlerApp>>();
  #isClosed = false;

  /** The stand-in for an app that is open on `store`. */
  forOpen(plan: AppPlan, store: Store, create: (dry: Store) => HandlerApp): HandlerApp {
    const app =
      this.#ofOpen.get(plan) ?? this.#added(() => create(new DryStore(store, plan.clock)));
    this.#ofOpen.set(plan, app);
    return app;
  }

  /** The stand-in for an app that a handler would open, which would store its definitions. */
  async forUnopened(plan: AppPlan, open: () => Promise<HandlerApp>): Promise<HandlerApp> {
    const app = this.#ofUnopened.get(plan) ?? this.#added(open);
    this.#ofUnopened.set(plan, app);
    return app;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isClosed = true;
    const apps = [...this.#ofOpen.values(), ...this.#ofUnopened.values()];
    await Promise.allSettled(apps.map(async (app) => (await app).close()));
  }

  #added<T>(create: () => T): T {
    if (this.#isClosed) throw new StoreClosedError("The replay that ran this code has ended.");
    return create();
  }
}
