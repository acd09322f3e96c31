/** With the longest names that etask accepts, a post keeps its next step and its whole command. */
import { expect, test } from "vitest";
import { defineSignal, defineTask, type TaskContext } from "../../../src/index.ts";
import * as names from "../../../src/task/keys/names.ts";
import { NAME_LENGTH_MAX } from "../../../src/task/steps/step-names.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld } from "../../support/world.ts";
import { failWith } from "./crowds.ts";

const name = "t".repeat(names.TASK_NAME_LENGTH_MAX);
const id = "i".repeat(names.ID_LENGTH_MAX);
const queue = "q".repeat(names.QUEUE_LENGTH_MAX);
const stepOf = (letter: string) => letter.repeat(NAME_LENGTH_MAX);
const signal = defineSignal("s".repeat(100));

/** For each code, a handler that causes it. `letter` differs between two releases. */
const HANDLERS = {
  "replay-failed": async (ctx: TaskContext, letter: string) => {
    await ctx.step(stepOf(letter), () => 1);
    await ctx.sleep("packing", "1m");
  },
  "undo-failed": async (ctx: TaskContext) => {
    await ctx.step(stepOf("a"), () => 1, { undo: () => failWith("EPIPE") });
    failWith("EPIPE");
  },
  failed: (ctx: TaskContext) => ctx.step(stepOf("a"), () => failWith("EPIPE")),
  "signal-overdue": (ctx: TaskContext) => ctx.waitFor(signal, { warnAfter: "1m" }),
};

test.each(Object.entries(HANDLERS))("the longest names: %s", async (code, handler) => {
  await using world = createWorld();
  const posts: string[] = [];
  const alerts = { send: ({ text }: { text: string }) => void posts.push(text) };
  const deploy = async (letter: string) => {
    const run = (_: undefined, ctx: TaskContext) => handler(ctx, letter) as Promise<unknown>;
    const task = defineTask({ name, queue, retry: { attempts: 1 }, run });
    const app = await world.app([task], { alerts, beat: true });
    const release = letter.repeat(64);
    await world.drive(app.createWorker({ queues: [queue], release, idle: false }).start());
    return app;
  };
  const first = await deploy("a");
  await world.drive(first.tasks.enqueue(name, undefined, { id }));
  await world.clock.advance("5s");
  await world.drive(first.close());
  await deploy("b");
  await world.clock.advance("8m");

  const findings = await world.drive(diagnose(world.store, world.clock));
  const finding = findings.find((each) => each.code === code);
  const lines = posts.flatMap((text) => text.split("\n"));
  expect(finding?.hint, JSON.stringify(findings)).toBeDefined();
  const { hint = "", caution, command, commandTemplate = command } = finding ?? {};
  const headline = lines.find((line) => line.includes(` ${code}: `));
  expect(headline).toContain(`. Next: ${hint.replace(/\.$/, "")}`);
  expect(lines.filter((line) => line.endsWith(`: ${commandTemplate}`))).not.toEqual([]);
  const cautions = lines.flatMap((line) => /^ +Caution: (.*)/.exec(line)?.[1] ?? []);
  expect(cautions).toEqual(expect.arrayContaining(caution ? [caution] : []));
});
