/**
 * The tasks that 0.8.0 left half-way in `workflows-2b19580e.json.gz`. `record-080.ts` wrote those
 * records with these definitions, so they may not change.
 */
import type * as current from "../../../src/index.ts";
import type { Setting } from "./half-way-tasks.ts";

interface Code extends Pick<Setting, "did" | "isRepaired"> {
  /** The names of the first two steps of `invoice`, which deploys change. */
  readonly steps?: readonly [string, string];
}

/** Defines them with a release. */
export function defineHalfWay080({ defineTask }: typeof current, code: Code) {
  const { did, isRepaired, steps: [first, second] = ["fetch", "charge"] } = code;
  const invoice = defineTask({
    name: "invoice",
    replay: "strict",
    async run(_: unknown, ctx) {
      const step = (name: string) => () => did(`${ctx.id} does ${name}`);
      await ctx.step(first, step(first));
      await ctx.step(second, step(second), { undo: () => did(`${ctx.id} refunds`) });
      await ctx.sleep("wait", "1m");
      await ctx.sleep("remind", "30m");
      return ctx.step("send", step("send"));
    },
  });
  const mail = defineTask({
    name: "mail",
    retry: { attempts: 1 },
    run(_: unknown, ctx) {
      return ctx.step("post", () => {
        if (!isRepaired) throw Object.assign(new Error("Unauthorized"), { status: 401 });
        return did("mail is posted");
      });
    },
  });
  return [invoice, mail];
}
