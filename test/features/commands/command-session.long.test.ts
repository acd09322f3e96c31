/** What a program leaves in its POSIX session, and outside of it. These tests need Linux. */
import { readFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { MissingProgram } from "../../../scripts/debian.mjs";
import { openStore } from "../../../src/index.ts";
import { commandTask } from "../../../src/kinds/command/index.ts";
import { createAttempt, run } from "../../support/attempt.ts";
import { extent } from "../../support/extent.ts";

/** Shell that waits until the program has exited, and the worker has had time to notice. */
const AFTER_EXIT = "while kill -0 $$ 2>/dev/null; do sleep 0.01; done; sleep 0.2";

/** Shell that lasts a minute, and runs its traps without delay. */
const LINGER = "while [ $((ticks += 1)) -lt 1200 ]; do sleep 0.05; done";
const JSON_LINES = { progress: "json-lines" } as const;

function bash(script: string): string[] {
  if (process.platform !== "linux") {
    throw new MissingProgram("linux", "/proc is missing; use Linux");
  }
  return ["bash", "-c", script];
}

function stateOf(pid: string | undefined): string {
  try {
    return /\) ([^ZX]) /.exec(readFileSync(`/proc/${pid}/stat`, "latin1"))?.[1] ?? "gone";
  } catch {
    return "gone";
  }
}

/** Ways to start `sh -c "$CHILD"` in another process group. */
const STARTS = ['timeout 600 sh -c "$CHILD"; :', 'set -m; sh -c "$CHILD" & wait'];

function start(script: string, CHILD: string, killGrace: string) {
  const attempt = createAttempt();
  const options = { command: bash(script), env: { set: { CHILD } }, killGrace };
  const ended = run(commandTask({ name: "session", ...options }), undefined, attempt);
  return { attempt, ended, child: attempt.line(/pid (\d+)/).then(([, pid]) => pid) };
}

describe("session", () => {
  test.each(STARTS)("a cancel waits for the cleanup of: %s", async (script) => {
    const cleanup = 'trap "" TERM; sleep 0.7; echo cleaned; exit';
    const child = `trap '${cleanup}' TERM; echo pid $$; ${LINGER}`;
    const { attempt, ended, ...started } = start(script, child, "10m");
    const pid = await started.child;
    attempt.abort();
    await expect(ended).rejects.toMatchObject({ reason: "cancelled" });
    expect(attempt.lines).toContain("stdout: cleaned");
    expect(stateOf(pid)).toBe("gone");
  });

  test.each(STARTS)("a cancel kills after the grace: %s", async (script) => {
    const deaf = "trap '' TERM; echo pid $$; exec sleep 600";
    const { attempt, ended, child } = start(script, deaf, "50ms");
    const pid = await child;
    attempt.abort();
    await expect(ended).rejects.toMatchObject({ reason: "cancelled" });
    expect(stateOf(pid)).toBe("gone");
  });

  test("a stopped process handles the SIGTERM of a cancel", async () => {
    const stopped = "trap 'echo cleaned; exit' TERM; echo pid $$; kill -STOP $$; sleep 600";
    const { attempt, ended, child } = start('sh -c "$CHILD"; :', stopped, "10m");
    const pid = await child;
    await expect.poll(() => stateOf(pid)).toBe("T");
    attempt.abort();
    await expect(ended).rejects.toMatchObject({ reason: "cancelled" });
    expect(attempt.lines).toContain("stdout: cleaned");
  });

  test("a job that a program leaves behind is gone when the task ends", async () => {
    const { ended, child } = start("set -m; sleep 600 >/dev/null 2>&1 & echo pid $!", "", "10m");
    await ended;
    expect(stateOf(await child)).toBe("gone");
  });

  test.each([
    ["tee", "exec > >(tee /dev/null); echo one; echo two"],
    ["a slow filter", `exec > >(${AFTER_EXIT}; cat); echo one; echo two`],
    [
      "a filter under timeout",
      `timeout 9 bash -c 'exec > >(sleep 0.2; cat); echo one; echo two'; :`,
    ],
  ])("output after the exit counts if it comes from %s", async (_what, script) => {
    const task = commandTask({ name: "late", command: bash(script), result: "lines" });
    expect(await run(task)).toEqual(["one", "two"]);
  });

  test("a tee in another group counts even if it ends just as the program's exit is seen", async () => {
    const command = bash("timeout 9 bash -c 'exec > >(tee /dev/null); echo done'; :");
    const task = commandTask({ name: "tee", command, result: "text" });
    for (let round = 0; round < extent(15, 100); round += 1) {
      expect(await Promise.all([run(task), run(task), run(task)])).toEqual(Array(3).fill("done"));
    }
  });

  test.each([
    ["keeps stdout open", `(${AFTER_EXIT}; echo listening; exec sleep 600) &`, {}],
    [
      "has left the session",
      `read -r _ < <(setsid sh -c "echo; ${AFTER_EXIT}; echo listening >&5"); `,
      {},
    ],
    ["follows progress lines", `(${AFTER_EXIT}; echo listening; exec sleep 600) &`, JSON_LINES],
  ])("the output of a daemon that %s is only logged", async (_what, daemon, options) => {
    const attempt = createAttempt();
    const command = bash(`exec 5>&1; ${daemon} printf '{"osd":3}'`);
    const task = commandTask({ name: "daemon", command, result: "json", ...options });
    expect(await run(task, undefined, attempt)).toEqual({ osd: 3 });
    expect(attempt.lines).toEqual([
      'stdout: {"osd":3}listening',
      expect.stringContaining("not part of the result"),
    ]);
  });

  test.each(["sleep 600 &", "setsid sleep 2 >/dev/null &"])(
    "the output through a tee counts although `%s` keeps that open",
    async (job) => {
      const command = bash(`exec > >(tee /dev/null | cat) 2>&1; ${job} echo done`);
      const task = commandTask({ name: "tee", command, result: "text" });
      const results = await Promise.all(Array.from({ length: extent(8, 24) }, () => run(task)));
      expect(new Set(results)).toEqual(new Set(["done"]));
    },
  );

  test("the output of a daemon that is started on the last line is only logged", async () => {
    const daemon = "setsid sh -c 'sleep 0.3; echo listening' &";
    const task = commandTask({
      name: "last",
      command: bash(`echo done; ${daemon}`),
      result: "text",
    });
    const results = await Promise.all(Array.from({ length: 4 }, () => run(task)));
    expect(new Set(results)).toEqual(new Set(["done"]));
  });

  test("all that programs write before they exit counts, although a daemon holds stdout", async () => {
    const command = bash("sleep 600 & head -c 200000 /dev/zero; echo end");
    const task = commandTask({ name: "much", command, result: ({ stdout }) => stdout.length });
    const lengths = await Promise.all(Array.from({ length: 8 }, () => run(task)));
    expect(new Set(lengths)).toEqual(new Set([200_004]));
  });

  test.each([1, 7])("a program inherits no file of %i embedded stores", async (count) => {
    const folder = await mkdtemp(join(tmpdir(), "etask-test-inherited-"));
    const stores = [];
    try {
      for (let each = 0; each < count; each += 1) {
        stores.push(await openStore(`embedded:${folder}/${each}`, { inline: true }));
      }
      const command = bash("readlink /proc/$$/fd/*; :");
      const files = await run(commandTask({ name: "files", command, result: "text" }));
      expect(files).toContain("pipe:");
      expect(files).not.toContain(folder);
    } finally {
      for (const store of stores) await store[Symbol.asyncDispose]();
      await rm(folder, { recursive: true, force: true });
    }
  });
});
