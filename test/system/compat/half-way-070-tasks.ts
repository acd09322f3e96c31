/**
 * The tasks and schedules that 0.7.0 left half-way in `workflows-4a27ab9f.json.gz`. `record-070.ts`
 * wrote those records with these definitions, so they may not change.
 */
import type * as current from "../../../src/index.ts";
import type { Setting } from "./half-way-tasks.ts";

interface Code extends Pick<Setting, "did" | "isRepaired"> {
  /** A bad deploy has renamed a step of `invoice`. */
  readonly isRenamed?: boolean;
}

/** Defines them with a release, as options of an app. */
export function defineHalfWay070(release: typeof current, { did, isRepaired, isRenamed }: Code) {
  const { defineSchedule, defineTask } = release;
  const trip = defineTask({
    name: "trip",
    async run(leg: number, ctx): Promise<void> {
      const undo = () => did(`trip frees ${leg}`);
      await ctx.step("book", () => did(`trip books ${leg}`), { undo });
      await (leg < 3 ? ctx.run(trip, leg + 1) : ctx.sleep("travel", "30d"));
    },
  });
  const order = defineTask({
    name: "order",
    async run(_: unknown, ctx) {
      for (const step of ["seat", "charge", "ship"]) {
        const undo = async () => {
          did(`order undoes ${step}`);
          if (step === "charge" && !isRepaired) await new Promise(() => {});
        };
        await ctx.step(step, () => did(`order does ${step}`), { undo });
      }
      await ctx.sleep("wait", "30s");
      return ctx.step("end", () => did("order ends"));
    },
  });
  const invoice = defineTask({
    name: "invoice",
    replay: "strict",
    async run(_: unknown, ctx) {
      await ctx.step(isRenamed ? "pay" : "charge", () => did("invoice charges"));
      await ctx.sleep("wait", "1m");
      return ctx.step("send", () => did("invoice sends"));
    },
  });
  const report = defineTask({ name: "report", run: (what: string) => did(`report ${what}`) });
  const cron = "0 4 15 * *";
  return {
    tasks: [trip, order, invoice, report],
    schedules: [defineSchedule({ name: "declared", task: report, input: "declared", cron })],
  };
}
