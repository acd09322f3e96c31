/**
 * Stops the workers that a development server leaves behind when it evaluates a module again.
 *
 * Several workers in one process are legitimate. So a worker is replaced only with
 * `NODE_ENV=development`, by one that the same file creates for the same store, and only if code
 * has been loaded again: that file, the file of the app, or the definition of a task. While the
 * text of both files is the same, an app with another name is a second app, not a reloaded one.
 */
import { isDeepStrictEqual } from "node:util";
import { within } from "../base/async/within.ts";
import { processWide } from "../base/process/process-wide.ts";
import type { Clock } from "../base/time/clock.ts";
import type { Named } from "../task/define/bindings.ts";
import type { Worker } from "../worker/worker.ts";

/** A worker with running tasks needs longer, and finishes them beside the new one. */
const STOP_WAIT_MS = 1_000;

/** The location of a call in the user's code. */
export interface Site {
  readonly file: string;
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
  readonly site: Site;
  readonly appSite: Site | undefined;
  readonly appName: string;
  readonly tasks: readonly Named[];
  readonly options: unknown;
  stop(): Promise<void>;
}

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

function replaces(next: DevelopmentWorker, old: DevelopmentWorker): boolean {
  if (next.place !== old.place || next.site.file !== old.site.file) return false;
  if (isLoadedAgain(next.site, old.site) || isLoadedAgain(next.appSite, old.appSite)) return true;
  if (next.appName !== old.appName) return false;
  const isSameCall =
    next.site.position === old.site.position && isDeepStrictEqual(next.options, old.options);
  const isDefinedAgain = (task: Named) =>
    !old.tasks.includes(task) && old.tasks.some(({ name }) => name === task.name);
  return (
    isSameCall && (isEvaluatedAgain(next.appSite, old.appSite) || next.tasks.some(isDefinedAgain))
  );
}

function isLoadedAgain(next: Site | undefined, old: Site | undefined): boolean {
  return next?.file === old?.file && next?.version !== old?.version;
}

/** A module's text stays the same if only one of its imports has changed. */
function isEvaluatedAgain(next: Site | undefined, old: Site | undefined): boolean {
  return next !== old && next?.isEvaluated === true && isDeepStrictEqual(next, old);
}
