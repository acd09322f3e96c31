/** How the demo ends when it, or one of its workers, is ended. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect, test } from "vitest";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { isAlive, openFolder, Program } from "../../support/program.ts";

failOnMistakes();

const DEMO = ["examples/demo/demo.ts"];

/** Waits until the processes are gone: one that was killed is so a moment later. */
async function expectGone(pids: readonly number[]): Promise<void> {
  for (let tries = 0; pids.some(isAlive) && tries < 100; tries += 1) await sleep(50);
  expect(pids.filter(isAlive)).toEqual([]);
}

async function workerPids(demo: Program): Promise<readonly [number, number]> {
  const [, a, b] = await demo.line(
    /Workers A \(process (\d+)\) and B \(process (\d+)\) take tasks/,
  );
  return [Number(a), Number(b)];
}

test.concurrent("demo: Ctrl-C ends it and all its processes with exit code 130", async () => {
  await using demo = new Program(DEMO);
  const pids = await workerPids(demo);
  demo.signal("SIGINT");
  expect(await demo.ended, demo.text).toBe(130);
  expect(demo.lines.at(-1)).toBe("Interrupted by SIGINT.");
  await expectGone(pids);
});

test.concurrent("demo: when it is killed itself, its processes end too", async () => {
  // It cannot remove its folder any more: that lies in one of ours.
  await using folder = await openFolder();
  await using demo = new Program(DEMO, { TMPDIR: folder.path });
  const pids = await workerPids(demo);
  demo.signal("SIGKILL");
  expect(await demo.ended).toBe("SIGKILL");
  await expectGone(pids);
});

test.concurrent("demo: a worker that ends unasked is named, and the demo fails", async () => {
  await using demo = new Program(DEMO);
  const pids = await workerPids(demo);
  process.kill(pids[1], "SIGKILL");
  expect(await demo.ended, demo.text).toBe(1);
  expect(demo.lines.at(-1)).toBe("Worker B ended by SIGKILL.");
  await expectGone(pids);
});
