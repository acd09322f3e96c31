/**
 * Starts the branches of `ctx.race`, and `race-work.ts` decides the race. It has two forms:
 * - Named, `ctx.race({ paid: () => …, late: () => … })`. Each function runs in its own scope, which
 *   collects the steps that it requests. The losers' steps reject, are cancelled, and are undone.
 * - List, `ctx.race([a, b])`. There are no scopes. A losing child task, map or callback is
 *   cancelled unless other code waits for it. Other losers continue.
 *
 * A race has no name, but a replay must find its record even if concurrent code reaches its races
 * in another order. So its identity is a digest of the branches' names, the steps in a list, and
 * the step that was requested last. That tells apart two races of `paid` against `late`, if the one
 * has just requested the sleep "deadline 1" and the other "deadline 2".
 */

import { InvalidOptionsError } from "../../../base/errors.ts";
import { digestOf } from "../../../base/values/digest.ts";
import { shown } from "../../../base/values/options.ts";
import { ownKey } from "../../../task/steps/forgotten-steps.ts";
import { runIn } from "../engine/scope.ts";
import type { Step } from "../engine/step.ts";
import type { Workflow } from "../engine/workflow.ts";
import { type Branch, RaceWork } from "./race-work.ts";

type NamedBranches = [name: string, run: () => unknown][];

/** Starts the races of one call of a handler. */
export class Races {
  readonly #flow: Workflow;
  readonly #stepOf: (part: unknown) => Step | undefined;
  /** The last step that the running code has requested. Cleared when that code awaits. */
  #lastRequested: Step | undefined;

  constructor(flow: Workflow, stepOf: (part: unknown) => Step | undefined) {
    this.#flow = flow;
    this.#stepOf = stepOf;
  }

  onStepRequested(step: Step): void {
    const clear = () => {
      this.#lastRequested = undefined;
    };
    if (this.#lastRequested === undefined) queueMicrotask(clear);
    this.#lastRequested = step;
  }

  race(parts: unknown): Promise<unknown> {
    const flow = this.#flow;
    const list = parts as readonly unknown[];
    const named = Array.isArray(parts) ? undefined : requireBranches(parts);
    if (!named) requireList(list);
    // A step's function is never replayed, so a race in it needs no record.
    const isInStepFunction = flow.currentTry && !flow.currentTry.isSource;
    if (isInStepFunction) return Promise.race(named?.map(runBranch) ?? list);
    const refused = flow.refuseIfClosed("This race");
    if (refused) return refused;
    const branches = named
      ? named.map(([name, run]) => this.#startBranch(name, run))
      : list.map((value, index) => ({ name: `${index}`, value, step: this.#stepOf(value) }));
    const last = this.#lastRequested;
    const identity = identityOf(branches, last, last?.key ?? "");
    // If that step was renamed with `formerly`, the race may be recorded under its old name.
    const formerly = last?.renaming?.all.map((key) => identityOf(branches, last, key)) ?? [];
    return flow.requestRace(identity, formerly, (step) => new RaceWork(step, branches));
  }

  #startBranch(name: string, run: () => unknown): Branch {
    const scope = this.#flow.branch(name);
    try {
      return { name, scope, value: runIn({ scope }, run) };
    } catch (error) {
      return { name, scope, value: Promise.reject(error) };
    }
  }
}

const runBranch = async ([name, run]: NamedBranches[number]) => ({ name, value: await run() });

/** The identity of a race if the last requested step has the key `lastKey`. */
function identityOf(branches: readonly Branch[], last: Step | undefined, lastKey: string): string {
  const names = branches.map(({ name }) => name);
  const steps = branches.flatMap(({ step }) => step ?? []);
  const keys = steps.map((step) => (step === last ? lastKey : step.key));
  // `ownKey` strips what manual retries and `again()` add to a key.
  return digestOf([names, keys.map(ownKey), ownKey(lastKey)]);
}

const USAGE = "as in ctx.race({ paid: () => ctx.waitFor(paid), late: () => ctx.sleep(…) })";

function requireBranches(parts: unknown): NamedBranches {
  const branches = parts instanceof Promise ? [] : Object.entries(Object(parts));
  if (typeof parts !== "object" || branches.length === 0) {
    const got = parts?.constructor === Object ? "an empty object" : shown(parts);
    throw new InvalidOptionsError(`ctx.race takes named functions, ${USAGE}; got ${got}.`);
  }
  for (const [name, run] of branches) {
    if (typeof run === "function") continue;
    throw new InvalidOptionsError(
      `The branch ${name} of ctx.race must be a function, so that the race owns its steps; got ` +
        `${run instanceof Promise ? "a promise" : shown(run)}. Write ${name}: () => ….`,
    );
  }
  return branches as NamedBranches;
}

function requireList(parts: readonly unknown[]): void {
  if (parts.length === 0) {
    throw new InvalidOptionsError("ctx.race was given an empty list, so the race could never end.");
  }
  // A function would win at once without being called.
  const index = parts.findIndex((part) => typeof part === "function");
  if (index < 0) return;
  throw new InvalidOptionsError(
    `Part ${index} of the list passed to ctx.race is a function. Give the branches names, ${USAGE}.`,
  );
}
