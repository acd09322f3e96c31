import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { tmpdir } from "node:os";
import { describe, test } from "vitest";
import { openEmbeddedStore } from "../../../src/store/embedded/index.ts";
import { keyUnchanged, put } from "../../../src/store/part.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { extent } from "../../support/extent.ts";
import { HANG_MS } from "../../support/hang.ts";
import { makeDirectory } from "./directory.ts";
import { Program } from "./processes.ts";

/** Where nothing waits for a disk, the moments that matter come a hundred times as often. */
const MEMORY = existsSync("/dev/shm") ? "/dev/shm" : tmpdir();

const THREAD_ALONE = compiledProgram(new URL("./thread-alone.ts", import.meta.url));
const THREADS = {
  writes: compiledProgram(new URL("./thread-that-writes.ts", import.meta.url)),
  reads: compiledProgram(new URL("./thread-that-reads.ts", import.meta.url)),
};

const EXITS = extent(2, 8);
/** By each of several processes. */
const OPENINGS = extent("50", "150");

/** Makes a program process 1, as that of a container is. */
const AS_FIRST = ["--user", "--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc"];
/** Not every system lets us. */
const FIRST = spawnSync("unshare", [...AS_FIRST, "true"]).status === 0;

describe("embedded store, processes that end", () => {
  test("an exit waits for the lock that another process holds, but not for ever, nor in a container", async () => {
    await using folder = await makeDirectory();
    await using other = await makeDirectory();
    await using leaver = new Program("exitLocked", folder.directory, "30000");
    if (FIRST) {
      const program = compiledProgram(new URL("./program.ts", import.meta.url));
      const args = [...AS_FIRST, process.execPath, program, "exitLocked", other.directory, "30000"];
      const first = spawn("unshare", args, { stdio: "ignore", timeout: HANG_MS });
      const [code] = await once(first, "exit");
      assert.notEqual(code, 0);
      assert.equal(first.killed, false);
    }
    // Had it waited until the lock was free, its code would be 0.
    assert.equal(await leaver.ended(), "SIGKILL");
  });

  test.each(Object.entries(THREADS))(
    "a process exits well while a thread %s",
    async (_, thread) => {
      await using folder = await makeDirectory();
      for (let times = 0; times < EXITS; times++) {
        const args = [THREAD_ALONE, folder.directory, thread];
        const { status, signal } = spawnSync(process.execPath, args, { timeout: HANG_MS });
        assert.equal(signal ?? status, 0, `the exit number ${times + 1}`);
      }
    },
  );
});

describe("embedded store, processes that open it", () => {
  test("what was committed stays while others open and close the store", async () => {
    await using folder = await makeDirectory(MEMORY);
    await using store = await openEmbeddedStore({ ...folder, inline: true });
    const openers = [1, 2].map(() => new Program("reopen", folder.directory, OPENINGS));
    let opening = true;
    const codes = Promise.all(openers.map((opener) => opener.ended())).finally(() => {
      opening = false;
    });
    let last = 0;
    for (let count = 1; opening; count++) {
      const writes = [put("number", Buffer.from(String(count)))];
      const [result] = await store.commit([{ guards: [keyUnchanged("number", last)], writes }]);
      assert.equal(result?.applied, true, `commit ${count} does not follow the last one`);
      last = result.revision;
    }
    assert.deepEqual(await codes, [0, 0]);
  });

  test("a store opens while the last process that had it open closes it", async () => {
    await using folder = await makeDirectory(MEMORY);
    const openers = Array.from(
      { length: 4 },
      () => new Program("reopen", folder.directory, OPENINGS),
    );
    assert.deepEqual(await Promise.all(openers.map((opener) => opener.ended())), [0, 0, 0, 0]);
  });
});
