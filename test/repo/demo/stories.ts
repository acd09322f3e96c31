import { expect } from "vitest";
import { findPython } from "../../../scripts/python.mjs";
import type { Program } from "../../support/program.ts";

/** Fails unless the demo told its whole story and ended well. */
export async function expectDemo(demo: Program): Promise<void> {
  expect(await demo.ended, demo.text).toBe(0);
  const { text, lines } = demo;
  expect(text).toMatch(/^etask demo: 46 tasks for two workers, one of which is killed half-way$/m);
  const [, killed] =
    /Worker ([AB]) was killed \(kill -9\) while it ran [1-3] tasks?\.$/m.exec(text) ?? [];
  const other = killed === "A" ? "B" : "A";
  expect(text).toContain(`Worker ${other} has started them again.`);
  expect(text).toMatch(
    new RegExp(`^disk.format n\\d sda ${killed}→${other} .* 100%  done at attempt \\d$`, "m"),
  );
  expect(text).toMatch(/^node\.upgrade n1 .* 100% {2}done at attempt \d$/m);
  expect(text).toMatch(/^node\.reboot n2 .* 100% {2}done/m);
  expect(text).toMatch(/^message\.send .* 100% {2}40 of 40$/m);
  expect(text).toMatch(/^node\.check .* 100% {2}once a second: \d+ done$/m);
  expect(text).toContain("All 46 tasks are done, and none was lost.");
  // It fits a small terminal, prompt included, so whatever else is written would push it out.
  const own = lines.slice(lines.findIndex((line) => line.startsWith("etask demo")));
  expect(own.length, text).toBeLessThan(24);
  expect(Math.max(...own.map((line) => line.length))).toBeLessThanOrEqual(80);
  expect(text).not.toContain("\x1b");
  expect(lines.filter((line) => /^etask: |^\{"|Warning/.test(line))).toEqual([]);
}

/** Fails unless the run told its whole story and all checks passed. */
export async function expectFleet(run: Program): Promise<void> {
  findPython();
  expect(await run.ended, run.text).toBe(0);
  expect(run.lines.at(-1)).toMatch(/all checks passed$/);
  expect(run.lines.filter((line) => line.includes("✓")).length, run.text).toBe(24);
  const count = (text: string) => run.lines.filter((line) => line.endsWith(text)).length;
  const boots = [1, 2, 3, 4].map((node) => count(`node-${node} is up`));
  expect(boots, run.text).toEqual([3, 4, 3, 3]);
  expect(run.text.match(/\w+day:/g)).toHaveLength(7);
  expect(run.text).toContain("a reboot waited for the format");
  expect(run.text).toContain("the backup was verified on node-3");
  expect(run.text).toContain("500 messages are sent");
}
