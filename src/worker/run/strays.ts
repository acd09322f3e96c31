/**
 * Names the task that caused an unhandled error while workers run in this process.
 *
 * A step's error is recognized by its identity. It belongs to its task and ends no process
 * (`loose-failures.ts`). Any other unhandled error leaves the process in an unknown state,
 * and the program decides what happens: by its own listeners, by `--unhandled-rejections`, or by
 * Node's default, which ends the process. BullMQ does the same, and Temporal ends its thread unless
 * it knows the task. So nothing here keeps a process alive: other rejections are raised again
 * without our listener, and the output and the exit code are the same as without etask.
 *
 * The task that caused the error is named in the log. If the process ends, it is also recorded in
 * the store, so that no other task is blamed for the loss. An `AsyncLocalStorage` identifies the
 * task. If tasks share a promise, a timer or a connection, that is the task that created it. Before
 * Node 24 such a storage makes every promise of the process slower, and a short task allocates a
 * third more. On those versions it is enabled only while a task runs that needs it: a hook, or one
 * that has tags or a `unique` key, or has lost a worker before. Other tasks use it meanwhile, but
 * do not keep it enabled, or a busy worker would never be rid of it. Without it, the log names all
 * possible tasks, and the loss counts against each running one. That is harmless: the next time,
 * the storage is in use.
 *
 * A task that calls `process.exit` is recorded in the same way.
 *
 * The thread that renews the lease writes the record, because the main thread runs no more
 * callbacks. All workers of a process die together, so each of them writes one. Other copies of
 * etask in this process have listeners of their own, which recognize each other by {@link OURS}.
 */

import { LinkedList } from "../../base/collections/linked-list.ts";
import { publish } from "../../base/events/events.ts";
import { beforeProcessEnds, type LastWait } from "../../base/process/last-acts.ts";
import { listenFirst } from "../../base/process/listen-first.ts";
import { systemClock } from "../../base/time/clock.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import { handlers } from "../../task/attempts/attempt-here.ts";
import { lossesOf } from "../../task/records/current.ts";
import { givenTo } from "../steps/engine/loose-failures.ts";

/** Longest time from such an error to the exit if the program handles the error itself. */
const ENDS_WITHIN_MS = 10_000;

/** Records, for one worker of this process, which task caused the error that ends the process. */
export type Witness = (source: Attempt) => readonly LastWait[];

const OURS = Symbol.for("etask.strayListener");
/** In these modes Node has acted already, whoever listens. */
const DECIDED = /--unhandled[-_]rejections[= ](strict|warn|none)(?!\S)/;
const IS_CHEAP = Number.parseInt(process.versions.node, 10) >= 24;

const ENDED_MAX = 10;

const running = new LinkedList<Attempt>();
/** The last attempts that have ended. */
const ended: Attempt[] = [];
/** How many running attempts need the storage. */
let needing = 0;
const witnesses = new Set<Witness>();
/** The attempt whose error may end the process, and when that came. */
let named: { readonly source: Attempt; readonly at: number } | undefined;
/** Whether an error is being raised again that was reported already. */
let raising = false;
let forgetRejections = () => {};
let forgetExit = () => {};

/**
 * Tracks a running handler, so that its unhandled errors are attributed to its attempt. If the
 * handler serves several tasks at once, no attempt is blamed.
 */
export class Suspicion {
  readonly #attempt: Attempt;
  /** Whether the attempt keeps the storage enabled. */
  #needsStorage = false;
  /** False if the handler serves several tasks, or has ended. */
  #mayIdentify: boolean;
  readonly #remove: () => void;

  constructor(attempt: Attempt, isShared: boolean) {
    this.#attempt = attempt;
    this.#mayIdentify = !isShared;
    this.#remove = running.add(attempt);
    if (IS_CHEAP || lossesOf(attempt.state) > 0) this.#needStorage();
  }

  /** Calls the handler. */
  around<Out>(handler: () => Out): Out {
    if (needing === 0) return handler();
    return handlers.run(this.#mayIdentify ? this.#attempt : undefined, handler);
  }

  /** Calls the handler so that `callingTask` works inside it, even before Node 24. */
  identified<Out>(handler: () => Out): Out {
    this.#needStorage();
    return this.around(handler);
  }

  /** Called once, when the handler has ended. */
  end(): void {
    this.#mayIdentify = false;
    if (this.#needsStorage) {
      needing -= 1;
      if (needing === 0 && !IS_CHEAP) handlers.disable();
    }
    this.#remove();
    ended.push(this.#attempt);
    if (ended.length > ENDED_MAX) ended.shift();
  }

  #needStorage(): void {
    if (!this.#mayIdentify || this.#needsStorage) return;
    this.#needsStorage = true;
    needing += 1;
  }
}

/** Calls `witness` when such an error ends the process, until the returned function is called. */
export function witnessStrays(witness: Witness): () => void {
  if (witnesses.size === 0) {
    forgetRejections = listenFirst("unhandledRejection", onRejection);
    process.on("uncaughtExceptionMonitor", onException);
    forgetExit = beforeProcessEnds(onExit);
  }
  witnesses.add(witness);
  return () => {
    if (!witnesses.delete(witness) || witnesses.size > 0) return;
    forgetRejections();
    process.off("uncaughtExceptionMonitor", onException);
    forgetExit();
  };
}

const isOurs = (error: unknown): boolean => givenTo(error) !== undefined;
const onRejection = Object.defineProperty(
  (error: unknown, promise: Promise<unknown>) => {
    const owner = givenTo(error);
    const others = process.listeners("unhandledRejection").map(judgeOf);
    if (owner) {
      const hasListeners = owner.forgotten(promise, error);
      // The program's own listener may end the process because of it.
      if (others.includes(undefined)) name(error, owner.attempt);
      else if (!hasListeners) report(error, owner.attempt);
      return;
    }
    if (others.some((judge) => judge !== isOurs && judge?.(error))) return;
    name(error);
    const flags = `${process.env.NODE_OPTIONS ?? ""} ${process.execArgv.join(" ")}`;
    const isFirst = others.find((judge) => judge !== undefined) === isOurs;
    if (isFirst && !others.includes(undefined) && !DECIDED.test(flags)) raiseAgain(error);
  },
  OURS,
  { value: isOurs },
);

/** How a listener of etask recognizes its own errors; `undefined`: it is the program's listener. */
function judgeOf(listener: object): ((error: unknown) => boolean) | undefined {
  return (listener as { readonly [OURS]?: (error: unknown) => boolean })[OURS];
}

/**
 * Raises an error again without our listeners, so that Node acts as if nobody listened. Nothing
 * else runs between the two turns of the event loop.
 */
function raiseAgain(error: unknown): void {
  let removed: NodeJS.UnhandledRejectionListener[] = [];
  systemClock.nextTurn(() => {
    raising = true;
    removed = process.listeners("unhandledRejection").filter(judgeOf);
    for (const listener of removed) process.off("unhandledRejection", listener);
    Promise.reject(error);
  });
  systemClock.nextTurn(() => {
    raising = false;
    for (const listener of removed) process.prependListener("unhandledRejection", listener);
  });
}

/** Called even if the program survives the error. */
function onException(error: unknown): void {
  if (!raising) name(error);
}

/** Reports the task whose error may end the process. */
function name(error: unknown, source = handlers.getStore()): void {
  report(error, source);
  named = source && { source, at: systemClock.monotonic() };
}

/** Publishes the error with its task or, if unknown, with all possible ones, newest first. */
function report(error: unknown, source: Attempt | undefined): void {
  const attempts = source ? [source] : [...ended, ...running.items].reverse();
  const tasks = attempts.map(({ id, ready }) => ({ id, name: ready.name }));
  if (tasks.length > 0) publish("etask:task:stray", { tasks, error });
}

function onExit(code: number | undefined): readonly LastWait[] {
  if (code === undefined) return [];
  const isNamed = code !== 0 && named && systemClock.monotonic() <= named.at + ENDS_WITHIN_MS;
  // `process.exit` calls its listeners in the context of its caller.
  const source = (isNamed && named?.source) || handlers.getStore();
  return source ? [...witnesses].flatMap((witness) => witness(source)) : [];
}
