/** What a program needs from its surroundings. The model and the engine both provide it. */

export interface Try {
  readonly id: string;
  readonly attempt: number;
  readonly signal: AbortSignal;
}

export interface TryOptions {
  readonly retry?: { readonly attempts: number; readonly backoff: "constant"; delay: number };
  readonly timeout?: number | { readonly soft: number; readonly hard: number };
}

export interface StepOptions extends TryOptions {
  readonly undo?: (result: unknown, one: Try) => unknown;
  readonly undoIfUnsure?: true;
  readonly undoRetry?: TryOptions["retry"];
}

export interface MapOptions {
  readonly as: string;
  readonly open?: number;
  readonly chunk?: number;
  readonly failures?: "stop" | "collect";
}

export interface MapResults {
  readonly count: number;
  readonly failed: number;
  toArray(): Promise<unknown[]>;
}

/** A duration in milliseconds, or a date. */
export type Time = number | Date;

export type Branches = Readonly<Record<string, () => unknown>>;

/** The steps of a workflow, with looser types than those of the real `ctx`. */
export interface Ctx<Task = unknown> {
  step(name: string, work: (one: Try) => unknown, options?: StepOptions): Promise<unknown>;
  run(task: Task, input: unknown, options: StepOptions & { as: string }): Promise<unknown>;
  map(task: Task, inputs: readonly unknown[], options: MapOptions): Promise<MapResults>;
  sleep(name: string, time: Time): Promise<unknown>;
  waitFor(signal: { name: string }, options: { as: string; timeout?: Time }): Promise<unknown>;
  all(parts: readonly unknown[]): Promise<unknown[]>;
  race(parts: readonly unknown[] | Branches): Promise<unknown>;
  now(): number;
  since(name: string): boolean;
  answer(signal: { name: string }, value: unknown, options: { as?: string }): void;
}

/** How a workflow has ended, or that it has not. */
export type Ending =
  | { readonly state: "succeeded"; readonly value: unknown }
  | { readonly state: "failed"; readonly error: unknown }
  | { readonly state: "cancelled" };

/**
 * The names of promises, by which the model knows a list race again after a manual retry, and the
 * ids of the work of functions, by which it finds them in the record.
 */
export const names = new WeakMap<object, string>();
