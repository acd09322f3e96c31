/**
 * A program whose files cannot grow for a while, as on a full disk: `stuffed.ts DIRECTORY ROUNDS`.
 *
 * It keeps writing for this many rounds; then there is space again. It succeeds if the store
 * contains everything that was confirmed, and nothing else.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { statSync } from "node:fs";
import { join } from "node:path";
import { StoreFullError } from "../../src/index.ts";
import { openEmbeddedStore } from "../../src/store/embedded/index.ts";
import { put } from "../../src/store/part.ts";

const [directory = "", rounds = ""] = process.argv.slice(2);
const VALUE = Buffer.alloc(1_100_000, "x");
/** Commits that share a transaction, so that many pages are refused at once. */
const TOGETHER = 3;

function limitFiles(bytes: string): void {
  execFileSync("prlimit", ["--pid", String(process.pid), `--fsize=${bytes}:`]);
}

await using store = await openEmbeddedStore({ directory });
const stored: boolean[] = [];

async function write(): Promise<boolean> {
  const index = stored.push(false) - 1;
  try {
    await store.commit([{ guards: [], writes: [put(`key-${index}`, VALUE)] }]);
    stored[index] = true;
  } catch (error) {
    if (!(error instanceof StoreFullError) || error.applied !== "no") throw error;
  }
  return stored[index] === true;
}

const writeSome = () => Promise.all(Array.from({ length: TOGETHER }, write));

for (let round = 0; round < 4; round += 1) await writeSome();
limitFiles(String(statSync(join(directory, "etask.mdb")).size));
for (let round = 0; round < Number(rounds); round += 1) await writeSome();
assert.equal(await write(), false);
limitFiles("unlimited");
assert.equal(await write(), true);
for (const [index, there] of stored.entries()) {
  assert.equal((await store.get(`key-${index}`)) !== undefined, there, `key-${index}`);
}
