import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "vitest";
import { examine, saidIn } from "../../../chaos/crash/chain.ts";
import { tryKills } from "../../../chaos/crash/kills.ts";
import { wrongPages } from "../../../chaos/crash/pages.ts";
import { canTrace, traceWriter, tryPowerLoss } from "../../../chaos/crash/power-loss.ts";
import { readTrace, type Step } from "../../../chaos/crash/trace.ts";
import { MissingProgram } from "../../../scripts/debian.mjs";
import { HEAD, NODE, newestHead, TREE } from "../../../src/store/embedded/file-layout.ts";
import { DATA_FILE } from "../../../src/store/embedded/tables.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { extent } from "../../support/extent.ts";
import { HANG_MS } from "../../support/hang.ts";

const WRITER = compiledProgram(new URL("../../../chaos/crash/writer.ts", import.meta.url));
const STUFFED = compiledProgram(new URL("../../../chaos/crash/stuffed.ts", import.meta.url));

const KILLS = extent(8, 26);
const COMMITS_MIN = extent(24, 100);

async function makeSandbox() {
  const directory = await mkdtemp(join(tmpdir(), "etask-crash-"));
  return {
    directory,
    [Symbol.asyncDispose]: () => rm(directory, { recursive: true, force: true }),
  };
}

/**
 * Runs a writer whose files may have so many blocks of 512 bytes, as if the disk were full then.
 */
function writeWithin(blocks: number, directory: string) {
  // The signal would end the process; without it, writing fails.
  const script = `trap '' XFSZ; ulimit -f ${blocks}; exec "$0" "$@"`;
  const args = ["-c", script, process.execPath, WRITER, directory, "w"];
  const ended = spawnSync("sh", args, { encoding: "utf8", timeout: HANG_MS });
  assert.equal(ended.signal, null, `${ended.signal}: ${ended.stderr}`);
  return ended;
}

describe("an embedded store whose processes are killed", () => {
  test("holds what they were told is on disk, nothing by halves, and opens at once", async () => {
    await using sandbox = await makeSandbox();
    const report = await tryKills({ directory: sandbox.directory, seed: 1, times: KILLS });
    assert.deepEqual(report.wrong, []);
    assert.ok(report.commits > COMMITS_MIN, `${report.commits}`);
  });

  test("is found to have lost something when it has", async () => {
    await using sandbox = await makeSandbox();
    const directory = join(sandbox.directory, "store");
    spawnSync(process.execPath, [WRITER, directory, "w", "3"]);
    assert.deepEqual(await examine(directory, new Map([["w-0", 3]])), []);
    assert.deepEqual(await examine(directory, new Map([["w-0", 4]])), [
      "w-0 ends at 3, but 4 was confirmed",
    ]);
    assert.deepEqual(await examine(directory, new Map([["w-1", 1]])), [
      "w-1 ends at 3, but 1 was confirmed",
    ]);
  });
});

describe("the pages of an embedded store's file", () => {
  test("have one use each, and it is found out when one has two", async () => {
    await using sandbox = await makeSandbox();
    const directory = join(sandbox.directory, "store");
    spawnSync(process.execPath, [WRITER, directory, "w", "40"]);
    const path = join(directory, DATA_FILE);
    assert.deepEqual(wrongPages(path), []);

    const file = await readFile(path);
    tableRecord(file, "entries").copy(tableRecord(file, "log"));
    await writeFile(path, file);
    const wrong = wrongPages(path);
    assert.match(wrong[0] ?? "", /^page \d+ is of table entries and of table log$/);
  });
});

/** Where the newest list of tables says which pages a table has. */
function tableRecord(file: Buffer, name: string): Buffer {
  const pageSize = file.readUInt32LE(HEAD.pageSize);
  const head = newestHead(file, file.subarray(pageSize));
  const root = head.readBigUInt64LE(HEAD.main + TREE.root);
  const page = file.subarray(Number(root) * pageSize);
  const keyAt = page.indexOf(name, 0, "latin1");
  const dataAt = keyAt + page.readUInt16LE(keyAt - NODE.key + NODE.keyLength);
  return page.subarray(dataAt, dataAt + TREE.end);
}

describe("an embedded store whose power fails", () => {
  test("holds what was said to be on disk, whichever of the other pages survive", async () => {
    await using sandbox = await makeSandbox();
    const { directory } = sandbox;
    if (!(await canTrace())) {
      throw new MissingProgram(
        "strace",
        "strace is missing or may not trace; apt-get install strace",
      );
    }
    const steps = await traceWriter(directory, 15);
    const report = await tryPowerLoss(steps, { directory, seed: 1, imagesMax: 150 });
    assert.deepEqual(report.wrong, []);
    assert.ok(report.images > 75, `${report.images}`);

    const unsynced = steps.flatMap((step): Step[] => {
      if (step.kind === "sync") return [];
      return [step.kind === "write" ? { ...step, synced: false } : step];
    });
    // LMDB itself ends a process that reads torn pages.
    const options = { directory, seed: 1, imagesMax: 30, torn: false };
    const without = await tryPowerLoss(unsynced, options);
    assert.notDeepEqual(without.wrong, [], "a store that does not sync must be found out");
  });

  test("is judged by what a trace says, also where threads interrupt each other", () => {
    const hex = (text: string) => [...Buffer.from(text)].map((byte) => `\\x${byte.toString(16)}`);
    const name = hex("/d/data.mdb").join("");
    const trace = [
      `1 openat(AT_FDCWD, "${name}", O_RDWR|O_CREAT, 0600) = 5`,
      `1 openat(AT_FDCWD, "${name}", O_WRONLY|O_DSYNC) = 6`,
      '2 pwrite64(5, "\\x61\\x62", 2, 4096 <unfinished ...>',
      "3 fdatasync(5 <unfinished ...>",
      "2 <... pwrite64 resumed>) = 2",
      "3 <... fdatasync resumed>) = 0",
      "2 lseek(5, 8192, SEEK_SET) = 8192",
      '2 writev(5, [{iov_base="\\x61", iov_len=1}, {iov_base="\\x62", iov_len=1}], 2) = 2',
      '2 pwrite64(6, "\\x63", 1, 40) = 1',
      `1 write(1, "${hex("a 1\n").join("").replace("\\xa", "\\x0a")}", 4) = 4`,
      "1 clone(child_stack=NULL, flags=SIGCHLD) = 9",
      '9 write(1, "\\x62", 1) = 1',
    ];
    const bytes = Buffer.from("ab");
    assert.deepEqual(readTrace(trace.join("\n"), "data.mdb"), [
      { kind: "write", offset: 4_096, bytes, synced: false },
      { kind: "sync", covers: 0 },
      { kind: "write", offset: 8_192, bytes, synced: false },
      { kind: "write", offset: 40, bytes: Buffer.from("c"), synced: true },
      { kind: "said", line: "a 1" },
    ]);
  });
});

describe("an embedded store whose disk is full", () => {
  test("says so, loses nothing, and goes on when there is room", async () => {
    await using sandbox = await makeSandbox();
    const directory = join(sandbox.directory, "store");
    const { stdout, stderr, status } = writeWithin(2_000, directory);
    assert.equal(status, 1);
    assert.match(stderr, /StoreFullError: The disk of the embedded store is full/);
    const said = saidIn(stdout.split("\n"));
    assert.equal(said.size, 4);
    assert.deepEqual(await examine(directory, said), []);
    const again = spawnSync(process.execPath, [WRITER, directory, "w", "3"]);
    assert.equal(again.status, 0);
  });

  test("goes on in the same process after many refusals, of large writes too", async () => {
    await using sandbox = await makeSandbox();
    const args = [STUFFED, join(sandbox.directory, "store"), "10"];
    const { signal, status, stderr } = spawnSync(process.execPath, args, { encoding: "utf8" });
    assert.deepEqual([signal, status], [null, 0], stderr);
  });

  test("says so also when the last write had room for a part", async () => {
    await using sandbox = await makeSandbox();
    // Not a whole number of pages.
    const { stderr, status } = writeWithin(2_001, join(sandbox.directory, "store"));
    assert.equal(status, 1);
    assert.match(stderr, /StoreFullError: The disk of the embedded store is full/);
  });

  test("and that is new there is refused instead of ending the process", async () => {
    await using sandbox = await makeSandbox();
    const directory = join(sandbox.directory, "store");
    const { stdout, stderr, status } = writeWithin(64, directory);
    assert.deepEqual([stdout, status], ["", 1]);
    assert.match(stderr, /StoreRefusedError: .* has a file size limit that is too low/);
    const again = spawnSync(process.execPath, [WRITER, directory, "w", "3"]);
    assert.equal(again.status, 0);
  });
});
