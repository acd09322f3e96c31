import { expect, test } from "vitest";
import { APP, jsonLines, makeSandbox } from "./command.ts";

test("worker --until-empty: exits with 0 although a task fails, and says what is left", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within(async (app) => {
    await app.tasks.enqueue("math.sum", [1, 2], { id: "sum" });
    await app.tasks.enqueue("math.sum", [], { in: "1h" });
    await app.tasks.enqueue("test.fail", undefined, { retry: { attempts: 1 } });
  });
  const { code, stdout } = await sandbox.start("worker", "--app", APP, "--until-empty").ended;
  expect(code).toBe(0);
  expect(jsonLines(stdout).map(({ msg }) => msg)).toEqual(
    expect.arrayContaining([
      "left in queue default: 1 scheduled, 1 failed",
      "nothing more to take",
    ]),
  );
  expect(await sandbox.within((app) => app.backend.get("sum"))).toMatchObject({ result: 3 });
});

test("worker --until-empty: is refused beside --watch", async () => {
  await using sandbox = await makeSandbox();
  const { code, stderr } = await sandbox.etask("worker", "--app", APP, "--until-empty", "--watch");
  expect(code).not.toBe(0);
  expect(stderr).toContain("Remove one of them");
});
