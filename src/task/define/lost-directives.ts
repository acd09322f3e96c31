/**
 * Warns of a `snooze()`, `retryAt()` or `again()` that has no effect: user code has made it, and
 * its task or step has succeeded all the same.
 *
 * An async context for each handler would slow down all tasks, so calls are only counted. The
 * *owner* of a directive is known inside a step, and where the handler has a context anyway.
 * Otherwise it is one of the calls that ran when the directive was made, and all of them must
 * succeed. So the warning names a line, never a task, and is left out in case of doubt.
 *
 * The directive's stack trace, with its async frames, shows whether etask was waiting for the code
 * that made it. That is not so outside of handlers, or in a promise that has lost its race.
 */
import { positionOfFrame, userLineIn, warnOfMistake } from "../../base/events/mistakes.ts";
import { isOwnFile } from "../../base/package-folder.ts";
import { processWide } from "../../base/process/process-wide.ts";
import { isDroppedInSource } from "./dropped-value.ts";

/** Where in a workflow some code runs: in a branch of `ctx.race`, or in a try of a step. */
interface WorkflowPlace {
  readonly scope: { readonly isLost: boolean };
  readonly call?: object;
}

/** A directive whose owner has not ended. */
interface Made {
  readonly name: string;
  readonly trace: { stack?: string };
  readonly place: WorkflowPlace | undefined;
  readonly taskId: string | undefined;
  /** The number of the last call that had begun. */
  readonly newestCall: number;
  /** How many of the calls that ran then have not ended. */
  callsLeft: number;
}

interface Watch {
  newestCall: number;
  runningCalls: number;
  /** The calls up to this number no longer count. */
  forgottenUpTo: number;
  readonly made: Map<unknown, Made>;
  readonly placeFinders: Set<() => WorkflowPlace | undefined>;
  readonly taskFinders: Set<() => string | undefined>;
}

const MADE_MAX = 1_000;
const FRAMES_MAX = 50;
/** The frames with which Node, Vitest, Jest and webpack evaluate a module. */
const MODULE_LOADER =
  /node:internal\/modules\/|module-(runner|evaluator)|vite-node|requireModule|__webpack_require__/;

const watch = processWide<Watch>("lost-directives", () => ({
  newestCall: 0,
  runningCalls: 0,
  forgottenUpTo: 0,
  made: new Map(),
  placeFinders: new Set(),
  taskFinders: new Set(),
}));

/** Lets the workflow engine, which is on a higher floor, tell where code runs. */
export function findPlacesWith(find: () => WorkflowPlace | undefined): void {
  watch.placeFinders.add(find);
}

/** Lets workers tell the id of the task whose code runs, if they know it. */
export function findTasksWith(find: () => string | undefined): void {
  watch.taskFinders.add(find);
}

/** Notes a directive that the function `maker` is about to give to user code, and returns it. */
export function noteMade<Directive>(
  directive: Directive,
  name: string,
  maker: (...args: never[]) => unknown,
): Directive {
  const { newestCall, runningCalls: callsLeft, made } = watch;
  if (callsLeft === 0 || made.size >= MADE_MAX) return directive;
  const trace = {};
  const { stackTraceLimit } = Error;
  // Unlike an assignment, this does not throw if `Error` is frozen.
  Reflect.set(Error, "stackTraceLimit", FRAMES_MAX);
  Error.captureStackTrace(trace, maker);
  Reflect.set(Error, "stackTraceLimit", stackTraceLimit);
  const place = [...watch.placeFinders].map((find) => find()).find(Boolean);
  const taskId = [...watch.taskFinders].map((find) => find()).find(Boolean);
  made.set(directive, { name, trace, place, taskId, newestCall, callsLeft });
  return directive;
}

/** Notes that code has recognized a directive, so that it is not lost by accident. */
export function noteHandled(directive: unknown): void {
  watch.made.delete(directive);
}

/** Counts a call of a handler or an agent's method. Pass the result to {@link endCall}, once. */
export function beginCall(): number {
  watch.runningCalls += 1;
  watch.newestCall += 1;
  return watch.newestCall;
}

/** Ends a call, and warns of the directives that are now known to be lost. */
export function endCall(call: number, hasSucceeded: boolean, taskId?: string): void {
  if (call <= watch.forgottenUpTo) return;
  watch.runningCalls -= 1;
  if (watch.made.size === 0) return;
  for (const [directive, made] of watch.made) {
    if (call > made.newestCall) continue;
    made.callsLeft -= 1;
    const isLast = made.callsLeft === 0;
    const isOwnerKnown = made.taskId !== undefined || made.place?.call !== undefined;
    const isOwner = !made.place?.call && isOwnerKnown && made.taskId === taskId;
    if (!isLast && !isOwner && (isOwnerKnown || hasSucceeded)) continue;
    watch.made.delete(directive);
    if (hasSucceeded && (isOwner || !isOwnerKnown)) warnIfLost(made);
  }
}

/** For tests: forgets the calls that earlier tests of the process have left running. */
export function forgetCalls(): void {
  watch.forgottenUpTo = watch.newestCall;
  watch.runningCalls = 0;
  watch.made.clear();
}

/** Like {@link endCall}, for one try of a step. */
export function endTry(call: object, hasSucceeded: boolean): void {
  if (watch.made.size === 0) return;
  for (const [directive, made] of watch.made) {
    if (made.place?.call !== call) continue;
    watch.made.delete(directive);
    if (hasSucceeded) warnIfLost(made);
  }
}

function warnIfLost({ name, trace, place }: Made): void {
  if (place?.scope.isLost) return;
  const stack = String(trace.stack);
  // The engine does not `await` a branch of `ctx.race`, so the trace would not show it.
  const isInBranch = place !== undefined && !place.call;
  if (!isInBranch && !isAwaitedByEtask(stack)) return;
  const at = userLineIn(stack);
  if (at === undefined || !isDroppedInSource(name, stack)) return;
  const warning =
    `${name}() had no effect, and its task or step has succeeded. Write return ${name}(…), and ` +
    "pass that value on through every helper and wrapper, not inside a result. In an agent's " +
    "method, throw an error with retryAfterMs instead.";
  warnOfMistake({ kind: "directive-lost", warning, at });
}

/** Whether etask has called the code, other than through the import of a module. */
function isAwaitedByEtask(stack: string): boolean {
  const frames = stack.split("\n").filter(positionOfFrame);
  const caller = frames.findIndex((frame) => isOwnFile(frame) || MODULE_LOADER.test(frame));
  // At index 0, etask has made the directive itself.
  return caller > 0 && !MODULE_LOADER.test(frames[caller] ?? "");
}
