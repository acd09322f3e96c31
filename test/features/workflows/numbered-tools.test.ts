/** The operator's and the tester's tools on a workflow that repeats a step name. */
import { expect, test } from "vitest";
import { Tally } from "../../../src/app/replay/tally.ts";
import { commonMessage } from "../../../src/base/text/common-message.ts";
import { nameRanges } from "../../../src/base/text/numbered-names.ts";
import { createApp, defineTask, FinalError, type TaskContext } from "../../../src/index.ts";
import { UndoFailedError } from "../../../src/task/define/steps.ts";
import { mayBeRenamed } from "../../../src/task/steps/divergence-text.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { createWorld } from "../../support/world.ts";
import { makeSandbox } from "../cli/command.ts";

const upTo = (count: number) => Array.from({ length: count }, (_, index) => index + 1);

/** Runs a loop of 8 mails, of which those in `broken` fail. With `catches`, it fails at its end. */
async function runLoop(broken: Set<number>, catches = false) {
  const world = createWorld();
  const sent: number[] = [];
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      for (const n of upTo(8)) {
        const sending = ctx.step("send", () => {
          if (broken.has(n)) throw new FinalError("bounced");
          sent.push(n);
        });
        await (catches ? sending.catch(() => {}) : sending);
      }
      await ctx.step("close", () => {
        if (broken.size > 0 && catches) throw new FinalError("open");
      });
    },
  });
  const app = await world.app([flow]);
  await app.createWorker().start();
  const handle = await flow.delay(undefined, { id: "f" });
  const end = () => world.drive(handle.result().catch((error: Error) => error.message));
  const outcome = await end();
  const dispose = () => world[Symbol.asyncDispose]();
  return { tasks: app.tasks, sent, end, outcome, [Symbol.asyncDispose]: dispose };
}

test("numbered steps: from starts at the first use, or at the one with that number", async () => {
  await using loop = await runLoop(new Set());
  const reruns = async (from: string) =>
    nameRanges((await loop.tasks.retry("f", { from, dryRun: true })).reruns).sort();
  expect(await reruns("send")).toEqual(["close", "send to send#8"]);
  expect(await reruns("send#1")).toEqual(["close", "send to send#8"]);
  await expect(reruns("send#9")).rejects.toThrow('Choose one of "send" to "send#8", "close";');
  await loop.tasks.retry("f", { from: "send#7" });
  await loop.end();
  expect(loop.sent).toEqual([...upTo(8), 7, 8]);
});

test.each([
  ["send", [1, 3, 6]],
  ["send#1", [1]],
  ["send#3", [3]],
])("numbered steps: rerun %s repeats the uses %j", async (name, repeated) => {
  const broken = new Set([1, 3, 6]);
  await using loop = await runLoop(broken, true);
  broken.clear();
  const { warnings } = await loop.tasks.retry("f", { rerun: [name], dryRun: true });
  const ofSeveral = warnings.filter((text) => /stands for 3 steps.*--rerun 'send#1'/.test(text));
  expect(ofSeveral).toHaveLength(repeated.length > 1 ? 1 : 0);
  await loop.tasks.retry("f", { rerun: [name], force: true });
  expect(await loop.end()).toBeUndefined();
  expect(loop.sent.slice(5)).toEqual(repeated);
});

test("numbered steps: why names the failed use, and resolve says what to type", async () => {
  await using loop = await runLoop(new Set([3]));
  expect(JSON.stringify(await loop.tasks.why("f"))).toContain("send#3");
  await expect(loop.tasks.resolve("f", { step: "send", result: null })).rejects.toThrow(
    "Run: etask tasks resolve f --step 'send#3' --result JSON",
  );
  const both = loop.tasks.resolve("f", { step: "send#3", result: null, rerun: ["send"] });
  await expect(both).rejects.toThrow("includes the step that is resolved");
  await loop.tasks.resolve("f", { step: "send#3", result: null });
  expect(await loop.end()).toBeUndefined();
  expect(loop.sent).toEqual([1, 2, 4, 5, 6, 7, 8]);
});

test("numbered steps: one error is one group, whichever use has it", async () => {
  await using first = await runLoop(new Set([1]));
  await using third = await runLoop(new Set([3]));
  expect(third.outcome).toContain("send#3");
  expect(commonMessage(String(third.outcome))).toBe(commonMessage(String(first.outcome)));
  const [one, other] = ["send", "send#12"].map((name) => new UndoFailedError("f", name, undefined));
  expect(commonMessage(String(one))).toBe(commonMessage(String(other)));

  const tally = new Tally();
  for (const recorded of ["send", "send#2", "send#30"]) {
    const found = { message: "", requested: "mail", recorded };
    tally.add(recorded, "flow", { problem: { problem: "diverges", effect: "pause", ...found } });
  }
  expect(tally.report.groups).toMatchObject([{ count: 3 }]);
});

test("numbered steps: a replay names the use that the code leaves out", async () => {
  await using world = createWorld();
  const flowOf = (count: number) =>
    defineTask({
      name: "flow",
      async run(_: undefined, ctx) {
        for (const n of upTo(count)) await ctx.step("send", () => n);
        if (count < 3) await ctx.step("mail", () => {});
        await ctx.sleep("rest", "1d");
      },
    });
  const app = await world.app([flowOf(3)]);
  await app.createWorker({ awake: 0 }).start();
  await app.tasks.enqueue("flow", undefined, { id: "f" });
  await world.clock.advance("1m");
  expect(await world.drive(app.tasks.replay())).toMatchObject({ checked: 1, affected: 0 });
  const changed = await world.app([flowOf(2)]);
  const { groups } = await world.drive(changed.tasks.replay());
  expect(groups).toMatchObject([{ problem: "diverges", recorded: "send#3" }]);
  const divergence = { key: "mail", requested: "mail", recorded: "send#3", skipped: [] };
  expect(mayBeRenamed(divergence as never, true)).toBe(false);
});

const send = defineTask({ name: "send", run: (n: number) => n * 10 });
const mailAll = async (_: undefined, ctx: TaskContext) => {
  const results = [];
  for (const n of upTo(3)) results.push(await ctx.run(send, n));
  return results;
};

test("numbered steps: the test kit gives and lists the result of each use", async () => {
  const flow = defineTask({ name: "flow", run: mailAll });
  const given = (steps: Record<string, unknown>) => runHandler(flow, undefined, { steps });
  expect(await given({ send: 7 })).toEqual([7, 7, 7]);
  expect(await given({ send: (n: number) => -n, "send#2": 0 })).toEqual([-1, 0, -3]);
  expect(await given({ send: 7, "send#1": 0 })).toEqual([0, 7, 7]);
  await expect(given({ "send#1": 0 })).rejects.toThrow(/step send#2, .*\{ "send": … \}/);

  await using t = await testApp({ tasks: [flow, send] });
  const handle = await flow.delay(undefined);
  await handle.result();
  const steps = (await t.steps(handle)).map(({ name, result }) => `${name} ${result}`);
  expect(steps).toEqual(["send 10", "send#2 20", "send#3 30"]);
});

test("numbered steps: tasks tree folds a loop around its failure, and so does a plan", async () => {
  await using sandbox = await makeSandbox();
  const flow = defineTask({
    name: "flow",
    async run(_: undefined, ctx) {
      for (const n of upTo(12)) {
        await ctx.step("load", () => n);
        const poll = () => (n === 6 ? Promise.reject(new FinalError("down")) : n);
        await ctx.step("poll", poll).catch(() => {});
      }
      for (const n of upTo(2)) await ctx.map(send, [n]);
    },
  });
  await using app = await createApp({ store: sandbox.store, tasks: [flow, send], logger: false });
  await app.createWorker().start();
  await (await flow.delay(undefined, { id: "f" })).result();
  const { stdout } = await sandbox.etask("tasks", "tree", "f");
  expect(stdout).toMatch(/─ load#2 to load#6, poll#2 to poll#5 {2}9 steps .*\n├─ poll#6 {2}failed/);
  expect(stdout).not.toContain("load#9");
  const all = await sandbox.etask("tasks", "tree", "f", "--all");
  expect(all.stdout).toContain("load#9  done");
  expect(all.stdout).toContain("send#2.00000  succeeded");
  const plan = await sandbox.etask("tasks", "retry", "f", "--from", "load#5", "--dry-run");
  expect(plan.stdout).toMatch(/runs again: .*load#5 to load#12/);
});

test("numbered steps: a range has no gaps, whatever the order", () => {
  const names = ["a#3", "b", "a", "a#2", "a#4", "a#6", "c#1", "issue#7"];
  expect(nameRanges(names)).toEqual(["a to a#4", "b", "a#6", "c#1", "issue#7"]);
});
