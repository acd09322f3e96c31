import { spawnSync } from "node:child_process";
import { expect, test } from "vitest";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { Program } from "../../support/program.ts";
import { expectFleet } from "./stories.ts";

failOnMistakes();

const RUN = ["examples/fleet/run.ts"];

test("fleet: on an embedded store, a week with Python methods passes its checks", async () => {
  await using run = new Program(RUN);
  await expectFleet(run);
});

test("fleet: without python3, it says what to install", () => {
  const env = { ...process.env, PATH: import.meta.dirname };
  const { status, stderr } = spawnSync(process.execPath, RUN, { env, encoding: "utf8" });
  expect(stderr).toContain("apt-get install python3");
  expect(status).toBe(2);
});
