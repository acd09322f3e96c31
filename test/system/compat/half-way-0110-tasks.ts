/**
 * The tasks that 0.11.0 left half-way in `workflows-f55847ae.json.gz`. `record-0110.ts` wrote those
 * records with these definitions, so they may not change.
 */
import type * as current from "../../../src/index.ts";
import type { Setting } from "./half-way-tasks.ts";

/** Defines a workflow that enqueues outside of a step, and a task with a key, with a release. */
export function defineHalfWay0110({ defineTask }: typeof current, did: Setting["did"]) {
  const receipt = defineTask({ name: "receipt", run: () => did("receipt") });
  const order = defineTask({
    name: "order",
    async run(_: unknown, ctx) {
      const sent = await receipt.delay(undefined, { retention: "2d" });
      await ctx.sleep("pack", "1h");
      return ctx.step("ship", async () => did(`ships after ${await sent.result()}`));
    },
  });
  const sync = defineTask({
    name: "sync",
    unique: (user: string) => user,
    run: (user: string) => did(`synced ${user}`),
  });
  return [receipt, order, sync];
}
