/** Findings and reasons state their facts as fields. */
import { expect, test } from "vitest";
import { warning, withKeys } from "../../../src/diagnosis/finding.ts";
import { defineTask, snooze, type TaskView } from "../../../src/index.ts";
import { readTask } from "../../../src/task/read/task-reader.ts";
import { PAUSE_MARKERS, pauseCauseOf, snoozesOf } from "../../../src/task/records/current.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld } from "../../support/world.ts";

const failing = (name: string, atMostOnce: boolean) =>
  defineTask({
    name,
    atMostOnce,
    retry: { attempts: 1 },
    run: () => {
      throw new Error("磁盘已满. s3cret\nsecond line");
    },
  });

test("facts: a failed task states its cause, and whether a retry is dangerous", async () => {
  await using world = createWorld();
  const [format, mail] = [failing("format", true), failing("mail", false)];
  const flow = defineTask({ name: "flow", run: (_: unknown, ctx) => ctx.run(format) });
  const app = await world.app([format, mail, flow]);
  await app.createWorker().start();
  for (const name of ["mail", "flow"]) await app.tasks.enqueue(name, undefined, { id: name });
  await world.clock.advance("5s");
  const cause = "Error: 磁盘已满. s3cret second line";
  expect((await app.tasks.why("mail")).reasons[0]).toMatchObject({ cause, severity: "high" });
  const findings = await world.drive(diagnose(world.store, world.clock));
  const about = (id: string) => findings.find(({ task }) => task === id);
  expect(about("mail")).toMatchObject({
    subject: { kind: "task", name: "mail" },
    headline: expect.stringMatching(/^1 mail task failed \w+ ago$/),
    cause,
    hint: "Fix the cause, then retry them.",
    command: expect.stringMatching(
      /^etask tasks retry --name mail --reason error --error only:Error /,
    ),
  });
  expect(about("mail")?.fix).toEqual({ action: "retryMany", filter: expect.any(Object) });
  expect(about("flow")?.command).toMatch(/^etask tasks failed --name flow /);

  const hidden = { name: "Error", message: "hidden" };
  const see = (task: TaskView) => ({ ...task, error: task.error && hidden, attempts: [] });
  const redacted = await world.drive(diagnose(world.store, world.clock, { see }));
  expect(redacted.map((each) => each.cause)).toEqual(["Error: hidden", "Error: hidden"]);
  expect(JSON.stringify(redacted)).not.toContain("s3cret");
});

test.each(Object.values(PAUSE_MARKERS))("facts: a snooze for %j is no pause", async (reason) => {
  await using world = createWorld();
  const task = defineTask({ name: "poll", run: () => snooze("1m", reason) });
  const app = await world.app([task]);
  await app.createWorker().start();
  const { id } = await task.delay();
  await world.clock.advance("90s");
  const state = (await readTask(world.store, id))?.state;
  expect(state).toMatchObject({ state: "scheduled", waitsFor: reason });
  expect([state && snoozesOf(state), pauseCauseOf(state)]).toEqual([2, undefined]);
});

test("facts: a finding keeps its key in other words, and shares it with no other", () => {
  const keysOf = (...headlines: string[]) =>
    withKeys(headlines.map((each) => warning("clock-skew", each, {}))).map(({ key }) => key);
  expect(keysOf("3 s ahead", "3 s ahead")).toEqual(["clock-skew", "clock-skew #2"]);
  expect(keysOf("快了 4 秒")).toEqual(["clock-skew"]);
});

test("facts: a dead rack is graver than one node, and that than a leftover schedule", () => {
  const down = (count: number) =>
    warning("nodes-down", { headline: "down", subject: { kind: "label", count } }, {});
  const all = [down(4), down(1), warning("schedule-dropped", "left", {})];
  expect(all.map(({ severity }) => severity)).toEqual(["critical", "high", "low"]);
});
