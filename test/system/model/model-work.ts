/** What runs as a step in the model, and how it can end. */

import type { Ctx, Try } from "./api.ts";

export type Handler = (input: unknown, ctx: Ctx<Task>) => unknown;
export interface Job {
  work(input: unknown, one: Try): unknown;
  /** The id of the work that it does for this input. */
  label(input: unknown): string;
}
/** A task without steps, or a workflow. */
export type Task = Job | { readonly flow: Handler };
export type Outcome = { readonly value: unknown } | { readonly error: unknown };

/** What a function returns to be called again later. */
export class Snooze {
  readonly ms: number;
  constructor(ms: number) {
    this.ms = ms;
  }
}

/** What a handler returns to start over. */
export class Again {
  readonly input: unknown;
  constructor(input: unknown) {
    this.input = input;
  }
}

export const coded = (code: string, cause?: unknown): Error =>
  Object.assign(new Error(code, { cause }), { code });

export const outcomeOf = (work: () => unknown): Promise<Outcome> =>
  (async () => work())().then(
    (value) => ({ value }),
    (error: unknown) => ({ error }),
  );
