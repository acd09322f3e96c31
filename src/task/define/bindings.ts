/**
 * Decides which app receives a call of `task.delay()`. Tasks are defined without an app, and
 * `createApp({ tasks })` *binds* the tasks that it lists. Usually one app lists a task, and gets
 * all its calls. In general, the choice among the apps that list the task is:
 *
 * 1. inside a handler, the app that runs the handler, and inside a test, the test's app;
 * 2. elsewhere, the open app. Of several it is the one opened last, which is reported in an event
 *    unless they share a store;
 * 3. if none is open, an app that has not been opened yet. The call then opens it.
 *
 * A task sees any app as an `Enqueuer`, and an open one as a {@link Host}. Apps with the same
 * `place` use the same store. If an app closes, another open app of that store continues its
 * pending calls and handles (`app/enqueuers.ts`).
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { publish } from "../../base/events/events.ts";
import { processWide } from "../../base/process/process-wide.ts";
import type { HandlerApp } from "./context.ts";
import { type Enqueuer, TaskUnboundError } from "./enqueuer.ts";

/** A task definition. Only its name and its object identity matter here. */
export interface Named {
  readonly name: string;
}

/** An open app, as tasks see it. */
export interface Host extends Enqueuer {
  readonly app: HandlerApp;
  /**
   * For hot reloads: replaces the app's definition of the same name with `task`, and returns
   * whether the app had one. With `isOwn`, `task` is also bound to this app.
   */
  takeOver(task: Named, isOwn: boolean): boolean;
}

interface Binding {
  /** The open apps that list the task, the newest last. */
  readonly openApps: Enqueuer[];
  /** An app that listed the task has closed. */
  hasClosedApp?: true;
  /** An app that lists the task, and opens on first use. */
  unopenedApp?: Enqueuer | undefined;
  /** The app that was last chosen as the newest, so that only a change of app is reported. */
  lastChosenApp?: Enqueuer;
  /** For a derived or composed task, the tasks from which it was made. */
  sources: readonly Named[];
}

const BINDINGS = new WeakMap<Named, Binding>();
const UNBOUND: Binding = { openApps: [], sources: [] };

// Hot reloads and bundlers create several copies of etask in a process, which must share these.
/** All open apps, the newest last. */
const HOSTS = processWide("apps", () => new Set<Host>());
/** The async context of a handler or a test. It holds a function that returns their app. */
const CURRENT_HOST = processWide("here", () => new AsyncLocalStorage<() => Host | undefined>());

function ensureBinding(task: Named): Binding {
  const binding = BINDINGS.get(task) ?? { openApps: [], sources: [] };
  BINDINGS.set(task, binding);
  return binding;
}

/** Connects a task to an open app. Returns a function that disconnects it. */
export function bindTask(task: Named, app: Enqueuer): () => void {
  const binding = ensureBinding(task);
  const { openApps } = binding;
  openApps.push(app);
  return () => {
    const index = openApps.indexOf(app);
    if (index >= 0) openApps.splice(index, 1);
    binding.hasClosedApp = true;
  };
}

/** Like {@link bindTask}, for an app that is not open yet. */
export function bindUnopened(task: Named, app: Enqueuer): () => void {
  const binding = ensureBinding(task);
  binding.unopenedApp = app;
  return () => {
    if (binding.unopenedApp === app) binding.unopenedApp = undefined;
  };
}

/**
 * In development, the other open apps of the host's store switch to its definitions of `tasks`.
 * Only development servers load modules again. Elsewhere each app keeps to its own definitions.
 */
export function shareReloaded(host: Host, tasks: readonly Named[]): void {
  if (process.env.NODE_ENV !== "development") return;
  const others = [...HOSTS].filter((other) => other !== host && other.place === host.place);
  for (const task of tasks) for (const other of others) other.takeOver(task, false);
}

/** Registers an app that has just opened, and returns a function that unregisters it. */
export function addHost(host: Host, tasks: readonly Named[]): () => void {
  shareReloaded(host, tasks);
  HOSTS.add(host);
  return () => {
    HOSTS.delete(host);
  };
}

/** The app itself while it is open; after that, another open app of its store if there is one. */
export function openHostFor(host: Host): Host {
  return HOSTS.has(host) ? host : ([...HOSTS].find(({ place }) => place === host.place) ?? host);
}

/** Runs an attempt in an async context that names its app, so that `delay()` goes to that app. */
export function runInHost<Out>(host: Host, attempt: () => Promise<Out>): Promise<Out> {
  return CURRENT_HOST.run(() => host, attempt);
}

/** Assigns the rest of the calling function, a test, to the app that `host` returns. */
export function enterHost(host: () => Host | undefined): void {
  CURRENT_HOST.enterWith(host);
}

/** The app of the handler or the test to which the running code belongs. */
export function callerHost(): Host | undefined {
  return CURRENT_HOST.getStore()?.();
}

/** Lets a derived or composed task use the apps of its `sources`, as long as no app lists it. */
export function bindToSources(task: Named, sources: readonly Named[]): void {
  ensureBinding(task).sources = sources;
}

/**
 * The task's binding if it has an open app, or else that of its first source task with one. Without
 * any open app, it prefers a binding whose app has closed, so that the error can say so.
 */
function effectiveBindingOf(task: Named): Binding {
  const binding = BINDINGS.get(task) ?? UNBOUND;
  if (binding.openApps.length > 0) return binding;
  const all = [binding, ...binding.sources.map(effectiveBindingOf)];
  return (
    all.find((each) => each.openApps.length > 0) ?? all.find((each) => each.hasClosedApp) ?? binding
  );
}

/** The unopened app of the task, or of a task that it was derived or composed from. */
function unopenedAppOf(task: Named): Enqueuer | undefined {
  const { unopenedApp, sources } = BINDINGS.get(task) ?? UNBOUND;
  return unopenedApp ?? sources.map(unopenedAppOf).find((app) => app);
}

/** The original task, which an app can list, behind a derived or composed one. */
function originalTaskOf(task: Named): Named {
  const source = BINDINGS.get(task)?.sources[0];
  return source ? originalTaskOf(source) : task;
}

/**
 * After a hot reload, an app still lists the old definition of a task. Gives the new definition to
 * the newest app that lists this name, and returns whether there is one.
 */
function rebindAfterReload(task: Named): boolean {
  if (![...HOSTS].reverse().some((host) => host.takeOver(task, true))) return false;
  publish("etask:task:defined-again", { name: task.name });
  return true;
}

/** Rules 1 and 2: the app of the running handler or test, or else the newest. */
function chooseOpenApp(task: Named, apps: readonly Enqueuer[]): Enqueuer | undefined {
  if (apps.length > 1) {
    const currentHost = callerHost();
    if (currentHost && apps.includes(currentHost)) return currentHost;
  }
  const newest = apps.at(-1);
  if (newest && newest !== BINDINGS.get(task)?.lastChosenApp) {
    ensureBinding(task).lastChosenApp = newest;
    const spansStores = apps.some(({ place }) => place !== newest.place);
    if (spansStores) publish("etask:task:several-apps", { name: task.name });
  }
  return newest;
}

/**
 * Chooses the app for a call of this task, by the rules at the top of this file.
 *
 * @throws TaskUnboundError (`TASK_UNBOUND`) when the task belongs to no open app.
 */
export function enqueuerOf(task: Named): Enqueuer {
  const { openApps, hasClosedApp } = effectiveBindingOf(task);
  const app = chooseOpenApp(task, openApps) ?? unopenedAppOf(task);
  if (app) return app;
  const original = originalTaskOf(task);
  if (!hasClosedApp && rebindAfterReload(original)) return enqueuerOf(original);
  const { name } = original;
  throw new TaskUnboundError(
    hasClosedApp
      ? `Task ${name} belongs to a closed app. Use it before app.close(), or list it in ` +
          "createApp({ tasks: [...] }) again."
      : `Task ${name} is not registered with an open app. List it in createApp({ tasks: [...] }) ` +
          "first. If it is already listed, import the module that creates the app, for example: " +
          'import "./queue.js".',
  );
}
