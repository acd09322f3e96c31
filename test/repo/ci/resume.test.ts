import { expect, test } from "vitest";
import { createSmallRepo, testFile } from "./small-repo.ts";

const RESUME = ["scripts/test.mjs", "--long", "--resume", "src"];

test("resume: only changed tests and those without a pass repeat, until a source changes", () => {
  using repo = createSmallRepo({
    "src/good.test.ts": testFile("good"),
    "src/edited.test.ts": testFile("edited"),
    "src/names.test.ts": testFile("names", "// Runs src/edited.test.ts."),
    "src/wrong.test.ts": testFile("wrong", "throw new Error();"),
    "src/lacks.test.ts": testFile("lacks", 'throw new MissingProgram("tool", "no tool");'),
  });
  const all = ["edited", "good", "lacks", "names", "wrong"];
  const allButGood = all.filter((name) => name !== "good");
  expect(repo.node(RESUME, { ETASK_WAIVE: "tool" })).toMatchObject({ status: 1, ran: all });

  repo.write("src/edited.test.ts", testFile("edited", "// Corrected."));
  expect(repo.node(RESUME)).toMatchObject({ status: 1, ran: allButGood });

  repo.write("test/support/new-helper.ts", "");
  expect(repo.node(RESUME).ran).toEqual(all);
});

test("resume: after an unhandled error, no file that may have caused it has passed", () => {
  const leak = "globalThis.leak = () => void Promise.reject(new Error());".padEnd(1_000);
  using repo = createSmallRepo({
    "src/cause.test.ts": testFile("cause", leak),
    "src/later.test.ts": testFile("later", "globalThis.leak?.(); await new Promise(setImmediate);"),
  });
  expect(repo.node(RESUME).status).toBe(1);
  expect(repo.node(RESUME)).toMatchObject({ status: 1, ran: ["cause", "later"] });
});

test("resume: a killed run keeps its passes", () => {
  const kill = `
    const hasPass = () => existsSync(".cache/passes") && readdirSync(".cache/passes").length > 0;
    while (!hasPass()) await new Promise(setImmediate);
    if (process.env.KILL) for (const pid of [process.ppid, process.pid]) process.kill(pid, 9);`;
  using repo = createSmallRepo({
    "src/first.test.ts": testFile("first", " ".repeat(1_000)),
    "src/second.test.ts": testFile("second", kill),
  });
  expect(repo.node(RESUME, { KILL: "1" })).toMatchObject({
    status: null,
    ran: ["first", "second"],
  });
  expect(repo.node(RESUME)).toMatchObject({ status: 0, ran: ["second"] });
  expect(repo.node(RESUME)).toMatchObject({ status: 0, ran: [] });
});

test("resume: a part of a file is never recorded as the whole", () => {
  using repo = createSmallRepo({ "src/good.test.ts": testFile("good") });
  const said = expect.stringContaining("--resume records whole test files. Omit -t.");
  expect(repo.node([...RESUME, "-t", "good"])).toEqual({ status: 1, said, ran: [] });
});

test("resume: a command repeats unless it has passed with the same files and variables", () => {
  using repo = createSmallRepo({ "src/a.test.ts": "", "src/a.ts": "" });
  const runs = (script: string, flags: string[] = [], variables = {}) => {
    const command = ["sh", "-c", `printf ran >ran.log; ${script}`];
    return repo.node(["scripts/unless-passed.mjs", ...flags, ...command], variables).ran.length;
  };
  expect([runs("true"), runs("true"), runs("true", [], { ETASK_SEED: "7" })]).toEqual([1, 0, 1]);
  expect([runs("kill -9 $$"), runs("kill -9 $$")]).toEqual([1, 1]);
  const editAndRevert = "echo edit >src/a.ts; : >src/a.ts";
  expect([runs(editAndRevert), runs(editAndRevert)]).toEqual([1, 1]);

  const check = () => runs("true", ["--reads-tests"]);
  expect([check(), check()]).toEqual([1, 0]);
  repo.write("src/a.test.ts", "// Corrected.");
  expect([runs("true"), check()]).toEqual([0, 1]);
});
