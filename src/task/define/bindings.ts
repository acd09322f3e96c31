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
 * An `Enqueuer` is an app's interface for enqueueing, and its `place` identifies the app's store. A
 * {@link Host} is the enqueuer of an open app. If an app closes, another open app of the same store
 * continues its pending calls and handles (`app/enqueuers.ts`). `processWide` shares a value
 * between all copies of etask in the process, which hot reloads and bundlers create.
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
  /** How many of its running handlers have no async context that names it; see {@link runFor}. */
  unmarked: number;
  /**
   * For hot reloads: replaces the app's definition of the same name with `task`, and returns
   * whether the app had one. With `isOwn`, `task` is also bound to this app.
   */
  takeOver(task: Named, isOwn: boolean): boolean;
}

/** All open apps of this process, the newest last. */
const HOSTS = processWide("apps", () => new Set<Host>());
/** The async context of a handler or a test. It holds a function that returns their app. */
const CURRENT_HOST = processWide("here", () => new AsyncLocalStorage<() => Host | undefined>());
/** Before Node 24, an `AsyncLocalStorage` in use slows down every promise of the process. */
const IS_CONTEXT_CHEAP = Number.parseInt(process.versions.node, 10) >= 24;
/** What makes the async context necessary: tasks that several open apps list, or a test's app. */
const AMBIGUOUS = processWide("in-doubt", () => ({ tasks: new Set<Named>(), isTested: false }));
/** For each task, the app that has not been opened yet, and opens on first use. */
const UNOPENED = new WeakMap<Named, Enqueuer>();
/** For each task, the open apps that list it, the newest last. */
const ENQUEUERS = new WeakMap<Named, Enqueuer[]>();
/** For each task, the app that rule 2 chose last, so that only a change of app is reported. */
const USED_LAST = new WeakMap<Named, Enqueuer>();
/** For a derived or composed task, the tasks from which it was made. */
const SOURCE_TASKS = new WeakMap<Named, readonly Named[]>();
/** The lists in `ENQUEUERS` from which a closed app was removed. */
const HAD_CLOSED_APP = new WeakSet<readonly Enqueuer[]>();
const NO_ENQUEUERS: readonly Enqueuer[] = [];

/** Connects a task to an app. Returns a function that disconnects it. */
export function bindTask(task: Named, enqueuer: Enqueuer): () => void {
  const enqueuers = ENQUEUERS.get(task) ?? [];
  ENQUEUERS.set(task, enqueuers);
  if (enqueuers.push(enqueuer) > 1) AMBIGUOUS.tasks.add(task);
  return () => {
    const index = enqueuers.indexOf(enqueuer);
    if (index >= 0) enqueuers.splice(index, 1);
    if (enqueuers.length <= 1) AMBIGUOUS.tasks.delete(task);
    HAD_CLOSED_APP.add(enqueuers);
  };
}

/**
 * Binds a task to an app that is not open yet. A call of the task opens that app, unless an open
 * app lists the task. Returns a function that removes the binding.
 */
export function bindComing(task: Named, enqueuer: Enqueuer): () => void {
  UNOPENED.set(task, enqueuer);
  return () => {
    if (UNOPENED.get(task) === enqueuer) UNOPENED.delete(task);
  };
}

/**
 * Registers an app that has just opened, and returns a function that unregisters it. In
 * development, the other open apps of its store switch to its definitions of `tasks`.
 */
export function addHost(host: Host, tasks: readonly Named[]): () => void {
  // Only development servers load modules again. Elsewhere each app keeps to its own definitions.
  if (process.env.NODE_ENV === "development") {
    const others = [...HOSTS].filter(({ place }) => place === host.place);
    for (const task of tasks) for (const other of others) other.takeOver(task, false);
  }
  HOSTS.add(host);
  return () => {
    HOSTS.delete(host);
    // The last app has closed, so stop slowing down the promises of the process.
    if (HOSTS.size > 0 || IS_CONTEXT_CHEAP) return;
    CURRENT_HOST.disable();
    AMBIGUOUS.isTested = false;
  };
}

/** The app itself while it is open; after that, another open app of its store if there is one. */
export function hostFor(host: Host): Host {
  return HOSTS.has(host) ? host : ([...HOSTS].find(({ place }) => place === host.place) ?? host);
}

/**
 * Runs an attempt in an async context that names its app, so that `delay()` in the handler goes to
 * that app.
 *
 * Where async contexts are expensive, this is skipped while each task has only one app, and the
 * attempt is just counted in `host.unmarked`. If a second app then lists a task, these handlers
 * cannot be distinguished from other code. So all code without a context uses their app until they
 * have ended.
 */
export function runFor<Out>(host: Host, attempt: () => Promise<Out>): Promise<Out> {
  const isNeeded = AMBIGUOUS.tasks.size > 0 || AMBIGUOUS.isTested;
  if (IS_CONTEXT_CHEAP || isNeeded) return CURRENT_HOST.run(() => host, attempt);
  const running = attempt();
  const ended = () => (host.unmarked -= 1);
  host.unmarked += 1;
  running.then(ended, ended);
  return running;
}

/** Assigns the rest of the calling function, a test, to the app that `host` returns. */
export function enterHost(host: () => Host | undefined): void {
  AMBIGUOUS.isTested = true;
  CURRENT_HOST.enterWith(host);
}

/** The app of the handler or the test to which the running code belongs. */
export function hostHere(): Host | undefined {
  return CURRENT_HOST.getStore()?.();
}

/** Lets a derived or composed task use the apps of `others`, as long as no app lists it. */
export function bindLike(task: Named, others: readonly Named[]): void {
  SOURCE_TASKS.set(task, others);
}

/**
 * The open apps that list a task, or else those of its first source task that has any. If there are
 * none, it prefers an empty list that has lost a closed app, so that the error can say so.
 */
function enqueuersOf(task: Named): readonly Enqueuer[] {
  const own = ENQUEUERS.get(task) ?? NO_ENQUEUERS;
  const others = own.length > 0 ? undefined : SOURCE_TASKS.get(task);
  if (!others) return own;
  const all = [own, ...others.map(enqueuersOf)];
  return all.find((each) => each.length > 0) ?? all.find((each) => HAD_CLOSED_APP.has(each)) ?? own;
}

/** The unopened app of the task, or of a task that it was derived or composed from. */
function unopenedAppOf(task: Named): Enqueuer | undefined {
  return (
    UNOPENED.get(task) ?? (SOURCE_TASKS.get(task) ?? []).map(unopenedAppOf).find((each) => each)
  );
}

/** The original task, which an app can list, behind a derived or composed one. */
function originalTaskOf(task: Named): Named {
  const [first] = SOURCE_TASKS.get(task) ?? [];
  return first ? originalTaskOf(first) : task;
}

/**
 * After a hot reload, an app still lists the old definition of a task. Gives the new definition to
 * the newest app that lists this name, and returns whether there is one.
 */
function isTakenOver(task: Named): boolean {
  if (![...HOSTS].reverse().some((host) => host.takeOver(task, true))) return false;
  publish("etask:task:defined-again", { name: task.name });
  return true;
}

/**
 * Chooses the app for a call of this task, by the rules at the top of this file.
 *
 * @throws TaskUnboundError (`TASK_UNBOUND`) when the task belongs to no open app.
 */
export function enqueuerOf(task: Named): Enqueuer {
  const enqueuers = enqueuersOf(task);
  if (enqueuers.length > 1) {
    const currentHost = hostHere() ?? [...HOSTS].find(({ unmarked }) => unmarked > 0);
    if (currentHost && enqueuers.includes(currentHost)) return currentHost;
  }
  const enqueuer = enqueuers.at(-1);
  if (enqueuer && enqueuer !== USED_LAST.get(task)) {
    USED_LAST.set(task, enqueuer);
    const spansStores = enqueuers.some(({ place }) => place !== enqueuer.place);
    if (spansStores) publish("etask:task:several-apps", { name: task.name });
  }
  if (enqueuer) return enqueuer;
  const unopened = unopenedAppOf(task);
  if (unopened) return unopened;
  const listed = originalTaskOf(task);
  if (!HAD_CLOSED_APP.has(enqueuers) && isTakenOver(listed)) return enqueuerOf(listed);
  const { name } = listed;
  throw new TaskUnboundError(
    HAD_CLOSED_APP.has(enqueuers)
      ? `Task ${name} belongs to a closed app. Use it before app.close(), or list it in ` +
          "createApp({ tasks: [...] }) again."
      : `Task ${name} is not registered with an open app. List it in createApp({ tasks: [...] }) ` +
          "first. If it is already listed, import the module that creates the app, for example: " +
          'import "./queue.js".',
  );
}
