import { readFile } from "node:fs/promises";
import { expect, test } from "vitest";
import type { Figures } from "../../../bench/peers/figures.ts";
import {
  insertReport,
  type Report,
  writeReport,
  writeSummary,
} from "../../../bench/peers/report/markdown.ts";
import { QUICK } from "../../../bench/peers/sizes.ts";

const DRAINS: Readonly<Record<string, Figures>> = {
  "etask-postgres": { rate: 9_000, cpu: 150, serverCpu: 80 },
  "graphile-tuned": { rate: 15_000, cpu: 52.5, serverCpu: 30 },
  "pg-boss": { rate: 6_000, cpu: 125, serverCpu: 100 },
};

function reportOn(cores: number, allCores: number): Report {
  const machine = { cpu: "Z80", memoryGib: 1, kernel: "6", node: "26", syncP50: 1, syncP99: 2 };
  return {
    at: "2026-01-01T00:00:00.000Z",
    command: "npm run bench -- peers",
    minutes: 1,
    quick: true,
    whole: true,
    machine: { ...machine, cores, allCores, load: 0 },
    versions: [],
    sizes: QUICK,
    contenders: Object.keys(DRAINS).map((name) => ({ name, title: name, configuration: "" })),
    scenarios: [{ name: "drain", about: "", variants: [{ key: "drain", title: "", rounds: 1 }] }],
    outcomes: Object.entries(DRAINS).map(([contender, figures]) => {
      return { round: 1, contender, scenario: "drain", figures };
    }),
  };
}

test("a report shows CPU time directly after the rate", () => {
  const text = writeReport(reportOn(2, 2));
  expect(text).toContain("| tasks/s | CPU [µs/task] | PostgreSQL × | server's CPU [µs/task] |");
  expect(text).toContain("| graphile-tuned | **15,000** | 52.5 | 0.60 | 30.0 |");
});

test("a report gives ratios without a verdict", () => {
  const text = writeReport(reportOn(2, 2));
  expect(text).toContain("| pg-boss | **6,000** | 125 | 1.50 | 100 |");
  expect(text).not.toMatch(/goal|missed|✓/i);
});

test("a summary has the command, and a column for each contender", () => {
  const text = writeSummary(reportOn(2, 2));
  expect(text).toContain("`npm run bench -- peers`");
  expect(text).toContain("| etask-postgres | graphile-tuned | pg-boss |");
  expect(text).toContain("tasks/s | **9,000** | **15,000** | **6,000** |");
  expect(text).toContain("| CPU [µs/task] | 150 | 52.5 | 125 |");
});

test.each([
  [2, 2, "Machine: 2 cores of Z80,"],
  [1, 2, "Machine: all processes pinned to one core of 2, Z80,"],
  [2, 8, "Machine: all processes pinned to 2 cores of 8, Z80,"],
])("a report says that it ran on %i of %i cores", (cores, allCores, line) => {
  expect(writeReport(reportOn(cores, allCores))).toContain(line);
});

test.each(["bench", "workflows"])(
  "the results of %s on one core replace no others",
  async (mark) => {
    const page = await readFile(new URL("../../../bench/RESULTS.md", import.meta.url), "utf8");
    const both = insertReport(
      insertReport(page, "all cores\n", mark, false),
      "one core\n",
      `${mark}-one-core`,
      false,
    );
    expect(both).toContain(`<!-- ${mark}: begin -->\n\nall cores\n\n<!-- ${mark}: end -->`);
    expect(both).toContain(`begin -->\n\none core\n\n<!-- ${mark}-one-core: end -->`);
  },
);
