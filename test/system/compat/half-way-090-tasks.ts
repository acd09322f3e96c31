/**
 * The tasks that 0.9.0 left half-way in `workflows-067bea87.json.gz`. `record-090.ts` wrote those
 * records with these definitions, so they may not change.
 */
import type * as current from "../../../src/index.ts";
import type { Setting } from "./half-way-tasks.ts";

/** Defines them with a release. */
export function defineHalfWay090(etask: typeof current, code: Pick<Setting, "did" | "isRepaired">) {
  const { defineTask, FinalError } = etask;
  const { did, isRepaired } = code;
  const hotel = defineTask({
    name: "hotel",
    async run(_: unknown, ctx) {
      const undo = () => {
        if (!isRepaired) throw new FinalError("The hotel does not answer.");
        return did("hotel is released");
      };
      await ctx.step("book", () => did("hotel is booked"), { undo });
      throw new FinalError("The card has expired.");
    },
  });
  const trip = defineTask({
    name: "trip",
    replay: "strict",
    async run(_: unknown, ctx) {
      const code = await ctx.run(hotel, null).catch((error) => error.cause.code);
      await ctx.step(`report ${code}`, () => did(`trip reports ${code}`));
      await ctx.sleep("wait", "30m");
      return code;
    },
  });
  const card = defineTask({
    name: "card",
    run() {
      throw Object.assign(new FinalError("Declined."), { noAlert: true });
    },
  });
  return [hotel, trip, card];
}
