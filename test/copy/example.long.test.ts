import { expect, test } from "vitest";
import { PROCESSES_MS } from "../cli/command.ts";
import { compiledProgram } from "../support/compiled-program.ts";
import { postgresForFile } from "../support/postgres-harness.ts";
import { Program } from "../support/program.ts";

const server = postgresForFile();

test("examples: move.ts ends its workflow on PostgreSQL", { timeout: PROCESSES_MS }, async () => {
  const example = compiledProgram(new URL("../../examples/move.ts", import.meta.url));
  await using program = new Program([example, server().url]);
  expect(await program.ended, program.text).toBe(0);
  expect(program.lines).toContain("42 EUR are paid");
  expect(program.lines.filter((line) => line === "the invoice is sent")).toHaveLength(1);
});
