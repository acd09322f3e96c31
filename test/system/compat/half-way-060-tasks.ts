/**
 * The tasks that 0.6.0 left half-way in `workflows-7ab7035f.json.gz`. `record-060.ts` wrote those
 * records with these definitions, so they may not change.
 */
import { isStepCount, tool } from "ai";
import { z } from "zod";
import type * as agents from "../../../src/ai/index.ts";
import type * as current from "../../../src/index.ts";
import { mockModel } from "./half-way-050-tasks.ts";
import type { Setting } from "./half-way-tasks.ts";

type Release = typeof current & typeof agents;
type Effects = Pick<Setting, "did" | "isRepaired">;

const retry = { attempts: 3, delay: "30s", backoff: "constant" } as const;

/** Defines them with a release. */
export function defineHalfWay060(release: Release, effects: Effects) {
  const { defineTask, FinalError } = release;
  const { did, isRepaired } = effects;
  const callService = (effect: string) => {
    did(effect);
    if (!isRepaired) throw new Error("The service is down.");
  };
  const charge = defineTask({
    name: "charge",
    retry,
    run: (what: string, ctx) => callService(`charge ${what} with ${ctx.idempotencyKey}`),
  });
  const order = defineTask({
    name: "order",
    async run(_: unknown, ctx) {
      await ctx.step("reserve", () => did("order reserves"));
      await ctx.run(charge, "order");
      return ctx.step("ship", () => did("order ships"));
    },
  });
  const renewal = defineTask({
    name: "renewal",
    run: (_: unknown, ctx) => ctx.run(charge, "renewal"),
  });
  const report = defineTask({
    name: "report",
    run() {
      throw Object.assign(new FinalError("no data"), { status: 404 });
    },
    onFailed: ({ error }, ctx) =>
      callService(`hook of ${Object(error).status} with ${ctx.idempotencyKey}`),
  });
  const post = defineTask({
    name: "post",
    unique: { key: () => "post", replace: "always" },
    async run(text: string, ctx) {
      const undo = () => callService(`post frees ${text}`);
      await ctx.step("reserve", () => did(`post reserves ${text}`), { undo, retry });
      await ctx.sleep("wait", "30s");
      return ctx.step("publish", () => did(`post publishes ${text}`));
    },
  });
  const format = defineTask({
    name: "format",
    queue: "disk",
    atMostOnce: true,
    run: (disk: string) => did(`format ${disk}`),
  });
  return [charge, order, renewal, report, post, format, defineChat(release, effects)];
}

/** The repair also changes the default of the tool's input. */
function defineChat({ defineTask, runAgent }: Release, { did, isRepaired }: Effects) {
  const mail = tool({
    inputSchema: z.object({ to: z.string().default(isRepaired ? "everybody" : "Ada") }),
    execute: ({ to }) => did(`chat mails ${to}`),
  });
  return defineTask({
    name: "chat",
    async run(prompt: string, ctx) {
      await runAgent(ctx, {
        model: mockModel(did),
        prompt,
        tools: { mail },
        toolApproval: { mail: "user-approval" },
        stopWhen: isStepCount(3),
      });
    },
  });
}
