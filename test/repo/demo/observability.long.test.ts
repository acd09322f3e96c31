import { expect, test } from "vitest";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { openFolder, Program } from "../../support/program.ts";

failOnMistakes();

test("examples: observability sees numbers arrive, workers die and the alarm", async () => {
  await using folder = await openFolder();
  const args = ["examples/observability/run.ts"];
  await using program = new Program([...args, "--store", `embedded:${folder.path}`], {});
  expect(await program.ended, program.text).toBe(0);
  expect(program.lines.at(-1), program.text).toBe("all was seen");
});
