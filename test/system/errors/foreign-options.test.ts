import { expect, test } from "vitest";
import { createApp, declareTask, defineSchedule, defineTask } from "../../../src/index.ts";
import { within } from "../../features/cli/within.ts";

test("errors: an option of another queue is answered with ours", async () => {
  const task = defineTask({ name: "t", run: () => {} });
  await using app = await createApp({ store: "memory:", tasks: [task] });
  await expect(task.delay(undefined, { delay: 5 } as never)).rejects.toThrow('write in: "5s".');
  await expect(task.delay(undefined, { id: 1 } as never)).rejects.toThrow("Convert the number");
  expect(() => app.createWorker({ limiter: {} } as never)).toThrow("Give the task limit");
  expect(() => app.createWorker({ delay: 5 } as never)).toThrow(/known options: [\w, ]+\.$/);
  expect((await within("enqueue", "t", "--data", "{}")).stderr).toContain("Use --input.");
});

const define = (options: object) => defineTask({ name: "t", run: () => {}, ...options });

test.each(["cron", "every", "repeat", "schedule"])(
  "errors: %s on a task points to defineSchedule",
  async (option) => {
    const given = { [option]: "0 3 * * *" };
    const advice = "For a recurring task, use defineSchedule({";
    const task = define({});
    expect(() => define(given)).toThrow(advice);
    expect(() => declareTask({ name: "t", ...given })).toThrow(advice);
    expect(() => task.derive(given)).toThrow(advice);
    await using _app = await createApp({ store: "memory:", tasks: [task] });
    await expect(task.delay(undefined, given)).rejects.toThrow(advice);
    await expect(createApp(given)).rejects.toThrow("write schedules: [defineSchedule({");
  },
);

test("errors: a schedule is told its own words for a rhythm", () => {
  const given = { name: "s", task: "t", pattern: "0 3 * * *" };
  expect(() => defineSchedule(given)).toThrow("Use every or cron.");
});

test.each([
  [{ unique: true }, "unique must be a function of the input, as in ({ userId }) => userId"],
  [{ singletonKey: "userId" }, "Write unique: ({ userId }) => userId."],
  [{ tags: "tenant" }, "tags must be a function of the input, as in ({ tenant }) =>"],
  [{ limit: { key: true, running: 1 } }, "limit.key must be a function of the input"],
  [{ limit: { cost: "tokens", starts: "9/1m" } }, "as in ({ tokens }) => tokens."],
])("errors: a definition with %j is shown the function", (options, message) => {
  expect(() => define(options)).toThrow(message);
});

test.each([{ unique: true }, { limit: { key: true, running: 1 } }, { jobKey: "a" }])(
  "errors: a call with %j is asked for the key itself",
  async (options) => {
    const task = define({});
    await using _app = await createApp({ store: "memory:", tasks: [task] });
    await expect(task.delay(undefined, options as never)).rejects.toThrow("the key itself");
  },
);
