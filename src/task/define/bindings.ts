/**
 * Which tasks belong to which apps, and so where `delay()` goes. Among the apps that list a task:
 *
 * 1. inside a handler, to the app that runs it, and inside a test, to the test's app;
 * 2. elsewhere, to the open app. Of several it is the one opened last, which is reported unless
 *    they share a store;
 * 3. if none is open, to one that has not been opened yet, which opens it.
 *
 * Such a call and its handle belong to the store: if their app closes, another open app of that
 * store continues them (`app/enqueuers.ts`).
 */
import { AsyncLocalStorage } from "node:async_hooks";
import { publish } from "../../base/events/events.ts";
import { processWide } from "../../base/process/process-wide.ts";
import type { HandlerApp } from "./context.ts";
import { type Enqueuer, TaskUnboundError } from "./enqueuer.ts";

/** What identifies a task. */
export interface Named {
  readonly name: string;
}

/** An open app, as tasks see it. */
export interface Host extends Enqueuer {
  readonly app: HandlerApp;
  /** The number of its running handlers that have no async context; see {@link runFor}. */
  unmarked: number;
  /**
   * Uses this definition from now on in place of the one with the same name, if there is one, and
   * returns whether there was. `isOwn`: the task belongs to this app from then on.
   */
  takeOver(task: Named, isOwn: boolean): boolean;
}

/** All open apps of this process, the newest last. */
const HOSTS = processWide("apps", () => new Set<Host>());
/** Returns the app of the handler or the test to which the running code belongs. */
const CURRENT_HOST = processWide("here", () => new AsyncLocalStorage<() => Host | undefined>());
/** Before Node 24, an `AsyncLocalStorage` in use slows down every promise of the process. */
const IS_CONTEXT_CHEAP = Number.parseInt(process.versions.node, 10) >= 24;
/** The tasks that several open apps list, and whether a test has set a context. */
const AMBIGUOUS = processWide("in-doubt", () => ({ tasks: new Set<Named>(), isTested: false }));
/** For each task, the app that has not been opened yet, and opens on first use. */
const UNOPENED = new WeakMap<Named, Enqueuer>();
const ENQUEUERS = new WeakMap<Named, Enqueuer[]>();
const USED_LAST = new WeakMap<Named, Enqueuer>();
const MADE_OF = new WeakMap<Named, readonly Named[]>();
/** The lists in `ENQUEUERS` from which a closed app was removed. */
const HAD_CLOSED_APP = new WeakSet<readonly Enqueuer[]>();
const NONE: readonly Enqueuer[] = [];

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

/** Connects a task to an app that is opened when the task is used, as long as no other app is. */
export function bindComing(task: Named, enqueuer: Enqueuer): () => void {
  UNOPENED.set(task, enqueuer);
  return () => {
    if (UNOPENED.get(task) === enqueuer) UNOPENED.delete(task);
  };
}

/**
 * Adds an open app to those that take over tasks which are defined again. Returns a function that
 * removes it.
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
 * Runs an attempt of an app, so that `delay()` in it goes to that app. Where an async context is
 * expensive, handlers get none while each task has one app. If a second app lists a task while they
 * run, they cannot be told from other code, so that code uses their app until they have ended.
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

/** Connects a task to the apps of those from which it is made, as long as it has none itself. */
export function bindLike(task: Named, others: readonly Named[]): void {
  MADE_OF.set(task, others);
}

/** The apps of a task, or else those of the first task that it was derived or composed from. */
function enqueuersOf(task: Named): readonly Enqueuer[] {
  const own = ENQUEUERS.get(task) ?? NONE;
  const others = own.length > 0 ? undefined : MADE_OF.get(task);
  if (!others) return own;
  const all = [own, ...others.map(enqueuersOf)];
  return all.find((each) => each.length > 0) ?? all.find((each) => HAD_CLOSED_APP.has(each)) ?? own;
}

/** The unopened app of the task, or of a task that it was derived or composed from. */
function unopenedAppOf(task: Named): Enqueuer | undefined {
  return UNOPENED.get(task) ?? (MADE_OF.get(task) ?? []).map(unopenedAppOf).find((each) => each);
}

/** The original task, which an app can list, behind a derived or composed one. */
function listedFor(task: Named): Named {
  const [first] = MADE_OF.get(task) ?? [];
  return first ? listedFor(first) : task;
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
 * A task's access to the broker of its app.
 *
 * @throws TaskUnboundError (`TASK_UNBOUND`) when it belongs to no open app.
 */
export function enqueuerOf(task: Named): Enqueuer {
  const enqueuers = enqueuersOf(task);
  if (enqueuers.length > 1) {
    const here = hostHere() ?? [...HOSTS].find(({ unmarked }) => unmarked > 0);
    if (here && enqueuers.includes(here)) return here;
  }
  const enqueuer = enqueuers.at(-1);
  if (enqueuer && enqueuer !== USED_LAST.get(task)) {
    USED_LAST.set(task, enqueuer);
    const elsewhere = enqueuers.some(({ place }) => place !== enqueuer.place);
    if (elsewhere) publish("etask:task:several-apps", { name: task.name });
  }
  if (enqueuer) return enqueuer;
  const unopened = unopenedAppOf(task);
  if (unopened) return unopened;
  const listed = listedFor(task);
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
