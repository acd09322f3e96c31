import { expect, test } from "vitest";
import { hasPackages, MissingProgram } from "../../../scripts/debian.mjs";
import { createSmallRepo, testFile } from "./small-repo.ts";

const FOLDER = ["scripts/test.mjs", "src"];
const STAGE = [...FOLDER, "--long"];

test("missing: a long stage fails for each program that is not waived by name", () => {
  using repo = createSmallRepo({
    "src/test.test.ts": testFile("test", 'throw new MissingProgram("saw", "no saw");'),
    "src/hook.test.ts": `${testFile("hook")}
      import { beforeAll } from "vitest";
      beforeAll(() => { throw new MissingProgram("drill", "no drill"); });`,
  });
  const { status, said } = repo.node(STAGE, { ETASK_WAIVE: "saw" });
  expect(said).toContain("not tried: no saw (waived)");
  expect(said).toContain("FAILED no drill\nTo omit its tests, add drill to ETASK_WAIVE.");
  expect(status).toBe(1);
  expect(repo.node(STAGE, { ETASK_WAIVE: "saw,drill" }).status).toBe(0);

  const notTried = expect.stringContaining("not tried: no drill");
  expect(repo.node(FOLDER)).toMatchObject({ status: 0, said: notTried });
});

test("missing: a test cannot skip itself, and a waiver hides no earlier failure", () => {
  const wrong = 'context.expect.soft(1).toBe(2); throw new MissingProgram("saw", "no saw");';
  using repo = createSmallRepo({
    "src/skips.test.ts": testFile("skips", "context.skip();"),
    "src/wrong.test.ts": testFile("wrong", wrong),
  });
  const { status, said } = repo.node(STAGE, { ETASK_WAIVE: "saw" });
  expect(said).toContain("FAILED src/skips.test.ts: skips\nThis test calls skip()");
  expect(said).toContain("FAILED src/wrong.test.ts");
  expect(status).toBe(1);
});

test("missing: a storm does not run without the previous release", () => {
  using repo = createSmallRepo({
    "storm.js": `
      import { NO_PASSES } from "./scripts/tests/passes.mjs";
      import { runStorms } from "./scripts/tests/storms.mjs";
      for (const { missing } of await runStorms({}, NO_PASSES)) console.log(String(missing));`,
  });
  expect(repo.node(["storm.js"]).said).toMatch(/MissingProgram: commit \w+ is missing/);
});

test("missing: a stage that is killed has failed", () => {
  if (!hasPackages()) throw new MissingProgram("debian", "scripts/bare.mjs needs Debian");
  using repo = createSmallRepo({});
  const bare = (script: string) => repo.node(["scripts/bare.mjs", "sh", "-c", script]).status;
  expect([bare("true"), bare("exit 3"), bare("kill -9 $$")]).toEqual([0, 3, 1]);
});
