/**
 * The tasks that 0.10.0 left half-way in `workflows-1ac0ec46.json.gz`. `record-0100.ts` wrote those
 * records with these definitions, so they may not change.
 */
import type { Job } from "../../../src/bullmq/index.ts";
import type * as current from "../../../src/index.ts";
import type { Setting } from "./half-way-tasks.ts";

/** Defines a workflow with numbered steps, with a release. */
export function defineHalfWay0100({ defineTask }: typeof current, did: Setting["did"]) {
  const send = defineTask({ name: "send", run: (to: string) => did(`sent to ${to}`) });
  const letters = defineTask({
    name: "letters",
    async run(_: unknown, ctx) {
      const notes: string[] = [];
      for (const to of ["ada", "bob", "cyd"]) {
        await ctx.run(send, to);
        notes.push(await ctx.step("note", () => did(`noted ${to}`)));
        await ctx.sleep("pause", "30m");
      }
      return notes.join();
    },
  });
  return [send, letters];
}

/** The processor of BullMQ's queue `mail`. The job `flaky` fails at its first attempt. */
export function processor0100(did: Setting["did"]) {
  return async ({ name, data, attemptsMade }: Pick<Job, "name" | "data" | "attemptsMade">) => {
    if (name === "flaky" && attemptsMade === 0) throw new Error("The mailbox is full.");
    return did(`${name} for ${data.to}`);
  };
}
