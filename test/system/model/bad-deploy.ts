/**
 * Rule 13: code that throws at a point which a workflow had passed only pauses it. So in the model,
 * a worker with such code does nothing, and the time until the rollback is a downtime.
 */

import type { App } from "../../../src/index.ts";
import type { Ctx } from "./api.ts";
import { hasRecord } from "./model-since.ts";
import type { Fact } from "./simulation.ts";

/** The steps of canvases, whose code no deploy changes. */
export const BUILT_IN = /\.(job|other)$/;

/** The names of the steps that the history shows as requested, and that a replay must reach. */
export function passedSteps(facts: ReadonlyMap<string, Fact>, isEnding: boolean): string[] {
  const isPassed = (fact: Fact) => {
    if (fact.lostIn || fact.kind === "race" || !hasRecord(fact)) return false;
    // Without anything to undo, there is no replay.
    if (isEnding) return Boolean(fact.undo && fact.result && !fact.undone);
    // A task that waits for its input has no record.
    return fact.kind !== "task" || Boolean(fact.result ?? fact.child) || fact.hasBegun === true;
  };
  const names = [...facts].filter(([, fact]) => isPassed(fact)).map(([name]) => name);
  return names.filter((name) => !BUILT_IN.test(name));
}

/** Calls a handler that throws instead of requesting one of these steps, past all its `catch`. */
export function runBroken(
  steps: readonly string[],
  ctx: Ctx,
  handler: (ctx: Ctx) => Promise<unknown>,
): Promise<unknown> {
  const never = new Promise(() => {});
  return new Promise((resolve, reject) => {
    const method =
      (name: string | symbol) =>
      (...given: unknown[]) => {
        // Code that has thrown does not get to the next task of a chain.
        if (given.includes(never)) return never;
        const step = name === "step" || name === "sleep" ? given[0] : Object(given.at(-1)).as;
        if (!steps.includes(step)) return Reflect.get(ctx, name).apply(ctx, given);
        reject(new TypeError(`bad deploy at ${step}`));
        return never;
      };
    handler(new Proxy({} as Ctx, { get: (_, name) => method(name) })).then(resolve, reject);
  });
}

/** Retries the workflows that `why` calls paused. */
export async function retryPaused(app: App): Promise<void> {
  const { items } = await app.tasks.list({ state: "scheduled" });
  for (const { id } of items) {
    const { reasons } = await app.tasks.why(id);
    if (reasons[0].code === "replay-failed") await app.tasks.retry(id);
  }
}
