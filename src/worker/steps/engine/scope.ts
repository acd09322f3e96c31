/**
 * Scopes own steps (rule 6). An `AsyncLocalStorage` tells which scope, and which try of a function,
 * the running code belongs to, also after an `await`.
 *
 * On Node 20, every promise of a process costs three times as much while such a storage is in use.
 * So it is in use only while a function runs, or a handler that has raced named branches.
 */
import { AsyncLocalStorage } from "node:async_hooks";

/** One try of a function. */
export interface RunningTry {
  /** The name and the key of its step. */
  readonly step: string;
  readonly key: string;
  /** From 1. */
  readonly attempt: number;
  /** How many tries have followed a failed one, also before a manual retry. */
  readonly retries: number;
  readonly signal: AbortSignal;
  /** The source of a map may request steps; the function of a step may not. */
  readonly isSource: boolean;
  readonly isUndo: boolean;
  /** It has returned. Code that it has left behind still runs in its context. */
  readonly isOver: boolean;
  /** It has returned, or the workflow has stopped waiting for it. */
  readonly hasEnded: boolean;
  /** Calls `action` in the async context of this try, as abort listeners need it. */
  within(action: () => void): void;
}

/** The workflow, one input of a chunk, or a branch of a race. */
export class Scope<Step = unknown> {
  readonly root: Scope;
  /** The name of the branch. */
  readonly name: string;
  /** Its steps and those of the scopes within it, in the order in which they were requested. */
  readonly steps: Step[] = [];
  readonly #parent: Scope<Step> | undefined;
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

  /** The scope, this one or one around it, whose loss has been delivered. */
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

/** Where code runs. */
export interface Context {
  readonly scope: Scope;
  readonly call?: RunningTry;
}

const CONTEXT = new AsyncLocalStorage<Context | undefined>();
let users = 0;

/** Keeps contexts available until the returned function is called, once or more. */
export function useContexts(): () => void {
  let isReleased = false;
  users += 1;
  return () => {
    if (isReleased) return;
    isReleased = true;
    users -= 1;
    if (users === 0) CONTEXT.disable();
  };
}

/** Calls `work` in a context. Needs {@link useContexts}. */
export function runIn<Out>(context: Context, work: () => Out): Out {
  return CONTEXT.run(context, work);
}

/** Calls `work` in no context, so that what it starts belongs to no branch or step. */
export function withoutContext<Out>(work: () => Out): Out {
  return currentContext() ? CONTEXT.run(undefined, work) : work();
}

/** The context of the running code, if it has one. */
export function currentContext(): Context | undefined {
  return users > 0 ? CONTEXT.getStore() : undefined;
}
