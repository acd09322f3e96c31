/**
 * Stops the workers that a development server leaves behind on a hot reload. Such a server, like
 * Vite or Next.js, evaluates a changed module again in the same process. If that module starts a
 * worker, the old worker would go on running the old code beside the new one.
 *
 * So with `NODE_ENV=development`, each starting worker is compared with those that are running.
 * Several workers in one process are legitimate, so it replaces only a worker that the same file
 * created for the same store, and only if code has been loaded again: that file, the file that
 * creates the app, or the definition of a task.
 */

import { isDeepStrictEqual } from "node:util";
import { within } from "../base/async/within.ts";
import { processWide } from "../base/process/process-wide.ts";
import type { Clock } from "../base/time/clock.ts";
import type { Named } from "../task/define/bindings.ts";
import type { Worker } from "../worker/worker.ts";

/**
 * How long the new worker waits for the old one to stop. An old worker with running tasks needs
 * longer, and finishes them beside the new one.
 */
const STOP_WAIT_MS = 1_000;

/** The location of a call in the user's code. */
export interface Site {
  readonly file: string;
  /** The character offset of the call in the file. */
  readonly position: number;
  /** Differs if the file was loaded again with another text, or with another query in its URL. */
  readonly version: string;
  /** Whether it is at the top level of a module that a server such as Vite evaluates itself. */
  readonly isEvaluated: boolean;
}

/** A worker, and the code that it was made from. */
interface DevelopmentWorker {
  readonly worker: Worker;
  /** Identifies its store. */
  readonly place: unknown;
  /** Where `createWorker` was called. */
  readonly site: Site;
  /** Where `createApp` was called. */
  readonly appSite: Site | undefined;
  readonly appName: string;
  readonly tasks: readonly Named[];
  readonly options: unknown;
  stop(): Promise<void>;
}

/** The started workers. The set is shared by all copies of etask in the process. */
const STARTED = processWide("development-workers", () => new Set<DevelopmentWorker>());

/** From where the running function `callee` was called; `undefined` outside of development. */
export function developmentSite(callee: (...given: never[]) => unknown): Site | undefined {
  if (process.env.NODE_ENV !== "development") return undefined;
  const frame = callerOf(callee);
  const url = frame?.getScriptNameOrSourceURL?.();
  // Only V8 has these methods.
  if (!url || !frame?.getScriptHash) return undefined;
  const version = `${url} ${frame.getScriptHash()}`;
  // Such a server wraps each module in a function that begins in the first line.
  const isEvaluated = frame.isEval() && frame.getEnclosingLineNumber() === 1;
  return { file: url.replace(/\?.*/, ""), position: frame.getPosition(), version, isEvaluated };
}

/** The stack frame that called `callee`, from V8's structured stack trace. */
function callerOf(callee: (...given: never[]) => unknown): NodeJS.CallSite | undefined {
  const { prepareStackTrace } = Error;
  const trace: { stack?: NodeJS.CallSite[] } = {};
  // Unlike an assignment, this does not throw if `Error` is frozen.
  Reflect.set(Error, "prepareStackTrace", (_error: Error, frames: unknown) => frames);
  try {
    Error.captureStackTrace(trace, callee);
    return trace.stack?.[0];
  } finally {
    Reflect.set(Error, "prepareStackTrace", prepareStackTrace);
  }
}

/** Notes a worker that starts, and stops those that it replaces. */
export async function replaceReloaded(next: DevelopmentWorker, clock: Clock): Promise<void> {
  for (const each of STARTED) {
    if (each.worker.stopping || each.worker === next.worker) STARTED.delete(each);
  }
  const stops = [...STARTED].filter((old) => replaces(next, old)).map((old) => old.stop());
  STARTED.add(next);
  if (stops.length > 0) await within(Promise.allSettled(stops), { ms: STOP_WAIT_MS, clock });
}

/** Whether `next` is the reloaded version of `old`. */
function replaces(next: DevelopmentWorker, old: DevelopmentWorker): boolean {
  if (next.place !== old.place || next.site.file !== old.site.file) return false;
  if (isLoadedAgain(next.site, old.site) || isLoadedAgain(next.appSite, old.appSite)) return true;
  // Both files have the same text as before, so an app with another name is a second app.
  if (next.appName !== old.appName) return false;
  // Otherwise it takes the same `createWorker` call, with an app or a task that was made anew.
  const isSameCall =
    next.site.position === old.site.position && isDeepStrictEqual(next.options, old.options);
  const isDefinedAgain = (task: Named) =>
    !old.tasks.includes(task) && old.tasks.some(({ name }) => name === task.name);
  return (
    isSameCall && (isEvaluatedAgain(next.appSite, old.appSite) || next.tasks.some(isDefinedAgain))
  );
}

/** Whether two calls come from different versions of the same file. */
function isLoadedAgain(next: Site | undefined, old: Site | undefined): boolean {
  return next?.file === old?.file && next?.version !== old?.version;
}

/**
 * Whether the same top-level call has run a second time. That happens when only an import of the
 * module has changed, so that its own text is the same.
 */
function isEvaluatedAgain(next: Site | undefined, old: Site | undefined): boolean {
  return next !== old && next?.isEvaluated === true && isDeepStrictEqual(next, old);
}
