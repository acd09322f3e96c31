/** The tasks of the tenants, and the calls that concern them. */

import { defineSignal, defineTask } from "../../src/index.ts";
import type { BaseTask } from "../../src/task/define/task.ts";
import type { SimLife } from "../world/actor.ts";
import type { Transaction } from "./database.ts";

/** The types of tasks. Three are named after their claims. */
export const NAMES = ["plain", "listener", "unique", "debounce", "throttle"] as const;

/** Every input and value of a signal names the call that it comes from. */
export interface Payload {
  readonly call: number;
  readonly tenant: string;
  readonly key?: string | undefined;
}

/** What a user wants. */
export interface Order {
  readonly op: "enqueue" | "signalOrStart" | "signal" | "cancel" | "remove";
  /** The tag of the tenant. */
  readonly tenant: string;
  readonly name?: (typeof NAMES)[number];
  /** The key of its claim. */
  readonly key?: string;
  readonly id?: string | undefined;
  /** Its caller has the definition. */
  readonly hasType?: boolean;
  /** The tags that it passes, or gets from the definition. */
  readonly tags?: readonly string[] | undefined;
}

/** An order that was given, and what has become of it. */
export interface Call extends Order {
  readonly number: number;
  readonly tx: Transaction | undefined;
  /** At its beginning: the time, the store's revision, and whether its type was published. */
  readonly began: { readonly at: number; readonly revision: number; readonly isPublished: boolean };
  /** The requests that waited at its beginning: committed ones, and those of its transaction. */
  readonly earlier: readonly Call[];
  /** What it has written, each with its task. */
  readonly effects: Map<"input" | "signal" | "cancel" | "refusal", string>;
  /** Also the id that it has returned. */
  id?: string | undefined;
  isRequest?: boolean;
  isDeposit?: boolean;
  /** It comes from SQL with an invalid option, so it concerns no claim. */
  isInvalid?: boolean;
  /** Its request is gone from the store. */
  isConsumed?: boolean;
  /** Whether all that its process has learnt since its beginning is kept. */
  isKept?: () => boolean;
  /** Its caller was told that nothing was written. */
  isRefused?: boolean;
  /** An erasure that began after its commit was complete. */
  isErased?: boolean;
}

/** The signal that listeners wait for. */
export const NOTE: ReturnType<typeof defineSignal<Payload>> = defineSignal<Payload>("note");

/** The option with the claim of a type, as its definition has it and a call by name passes it. */
export function claimOption<Key>(name: Order["name"], key: Key): object {
  if (name === "unique") return { unique: key };
  if (name === "debounce") return { debounce: { key, wait: "1s" } };
  return name === "throttle" ? { throttle: { key, per: "2s" } } : {};
}

/** Defines the tasks for one process. */
export function tenantTasks({ clock }: SimLife): BaseTask[] {
  const tasks = NAMES.map((name) =>
    defineTask({
      name,
      tags: ({ tenant }: Payload) => [tenant],
      ...claimOption(name, ({ key }: Payload) => key),
      run: async (_: Payload, ctx) => {
        if (name !== "listener") return clock.sleep(name === "unique" ? 1_500 : 100, ctx.signal);
        while (await ctx.waitFor(NOTE, { timeout: "2s" }));
      },
    }),
  );
  return tasks as unknown as BaseTask[];
}

/** The tasks of a worker of another application, which may carry out requests all the same. */
export function otherTasks(): BaseTask[] {
  return [defineTask({ name: "other", queue: "other", run: () => {} })] as unknown as BaseTask[];
}
