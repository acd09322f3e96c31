import { expect } from "vitest";
import { Program } from "../../support/program.ts";

/** Runs `examples/model.ts` on a store, and checks what it prints. */
export async function expectModelExample(store: string): Promise<void> {
  await using program = new Program(["examples/model.ts"], { ETASK_STORE: store });
  expect(await program.ended, program.text).toBe(0);
  expect(program.lines).toContain("sdb is formatted, sda is formatted, healthy");
  for (const device of ["sda", "sdb"]) {
    // Reports that follow each other closely are merged, so not every one has a line.
    const reports = [25, 50, 100].map((percent) => `${device} ${percent}`);
    const printed = program.lines.filter((line) => reports.includes(line));
    expect(printed).not.toEqual([]);
    expect(printed).toEqual(printed.toSorted((a, b) => reports.indexOf(a) - reports.indexOf(b)));
  }
}
