import { expect, test } from "vitest";
import { MissingProgram } from "../../../scripts/debian.mjs";
import { createSmallRepo, testFile } from "./small-repo.ts";

test("measure: a file's CPU time includes its children, and decides whether CI runs it", () => {
  if (process.platform !== "linux")
    throw new MissingProgram("linux", "/proc is missing; use Linux");
  const burn = `
    const { execFileSync } = await import("node:child_process");
    const script = "while (process.cpuUsage().user + process.cpuUsage().system < 600_000);";
    execFileSync(process.execPath, ["-e", script]);`;
  using repo = createSmallRepo({
    "src/cheap.test.ts": testFile("cheap", burn),
    "src/heavy.test.ts": testFile("heavy"),
    "test/cpu-seconds.json": JSON.stringify({
      "src/cheap.test.ts": 99,
      "src/gone.test.ts": 1,
      "src/heavy.test.ts": 99,
    }),
    "choose.js": `
      import { runsInCi } from "./scripts/tests/ci-set.mjs";
      const names = ["cheap", "heavy", "new"];
      console.log(names.filter((name) => runsInCi("src/" + name + ".test.ts")).join());`,
  });
  expect(repo.node(["scripts/test.mjs", "--measure", "src/cheap"]).ran).toEqual(["cheap"]);
  const table = JSON.parse(repo.read("test/cpu-seconds.json"));
  expect(Object.keys(table)).toEqual(["src/cheap.test.ts", "src/heavy.test.ts"]);
  expect(table["src/cheap.test.ts"]).toBeGreaterThanOrEqual(0.6);
  expect(repo.node(["choose.js"]).said).toBe("cheap,new\n");
});
