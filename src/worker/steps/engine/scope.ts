/**
 * A scope is a group of steps that stop together. A workflow has a root scope, and each named
 * branch of a `ctx.race` has its own. When a branch loses, its scope closes, and its steps reject.
 *
 * A new step must know which branch requests it, also after an `await`. So an `AsyncLocalStorage`
 * holds the "context" of the running code: its scope and, inside a `ctx.step`, the "try", which is
 * one call of that step's function.
 */

import { AsyncLocalStorage } from "node:async_hooks";
import type { PutOffCalls } from "../../../task/define/put-off-calls.ts";

/** One call of a step's function, or one read of the iterable that a `ctx.map` was given. */
export interface RunningTry {
  /** The name and the key of its step. */
  readonly step: string;
  readonly key: string;
  /** The number of this try, from 1. */
  readonly attempt: number;
  /** How many of the step's tries have followed a failed one, also before manual retries. */
  readonly retries: number;
  readonly signal: AbortSignal;
  /** The try reads a map's iterable. Unlike a step's function, that code may request steps. */
  readonly isSource: boolean;
  readonly isUndo: boolean;
  /** The function has returned. Callbacks that it has left behind still run in its context. */
  readonly isOver: boolean;
  /** The function has returned, or the workflow has stopped waiting for it. */
  readonly hasEnded: boolean;
  /** The function has made a mistake that pauses the workflow. */
  hasPaused?: boolean;
  /** Set once the function has called the handler of an `rpcTask`. */
  putOffCalls?: PutOffCalls;
  /** Calls `action` in the async context of this try, as abort listeners need it. */
  within(action: () => void): void;
}

/** The steps of a workflow, of one input of a chunked map, or of a branch of a race. */
export class Scope<Step = unknown> {
  readonly root: Scope;
  /** The name of the branch. */
  readonly name: string;
  /** Its steps and those of the scopes within it, in the order in which they were requested. */
  readonly steps: Step[] = [];
  readonly #parent: Scope<Step> | undefined;
  /** `lost` once the race's winner is recorded, and `closed` once the handler is told of that. */
  #state: "open" | "lost" | "closed" = "open";

  constructor(parent?: Scope<Step>, name = "") {
    this.#parent = parent;
    this.root = parent?.root ?? this;
    this.name = name;
  }

  /** The names of the branches from the root to this scope. */
  get path(): string {
    return this.#parent ? `${this.#parent.path}/${this.name}` : "";
  }

  /** Whether this scope or an enclosing one is recorded as the loser of a race. */
  get isLost(): boolean {
    return this.#state !== "open" || this.#parent?.isLost === true;
  }

  /** The nearest closed scope, starting with this one and going outwards. */
  get closed(): Scope | undefined {
    return this.#state === "closed" ? this : this.#parent?.closed;
  }

  add(step: Step): void {
    this.steps.push(step);
    this.#parent?.add(step);
  }

  lose(): void {
    this.#state = "lost";
  }

  close(): void {
    this.#state = "closed";
  }
}

/** The scope that the running code belongs to, and its try if it is inside a step. */
export interface Context {
  readonly scope: Scope;
  readonly call?: RunningTry;
}

const CONTEXT = new AsyncLocalStorage<Context | undefined>();

/** Calls `work` in a context. */
export function runIn<Out>(context: Context, work: () => Out): Out {
  return CONTEXT.run(context, work);
}

/** Calls `work` in no context, so that what it starts belongs to no branch or step. */
export function withoutContext<Out>(work: () => Out): Out {
  return currentContext() ? CONTEXT.run(undefined, work) : work();
}

/** The context of the running code, if it has one. */
export function currentContext(): Context | undefined {
  return CONTEXT.getStore();
}
