import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { type EmbeddedStore, openEmbeddedStore } from "../../../src/store/embedded/index.ts";
import { put } from "../../../src/store/part.ts";
import { afterKey, prefixRange } from "../../../src/store/range.ts";
import type { Revision } from "../../../src/store/store.ts";
import { createVirtualClock } from "../../../src/testing/virtual-clock.ts";
import { extent } from "../../support/extent.ts";
import { makeDirectory } from "./directory.ts";
import { Program } from "./processes.ts";

const everything = prefixRange("");
const KILLS = extent(4, 20);
const EXITS = extent(2, 8);

/** A store whose clock stands still: it never ends a lease, so somebody else must have done it. */
async function openBystander(directory: string): Promise<EmbeddedStore> {
  return openEmbeddedStore({ directory, inline: true, clock: createVirtualClock() });
}

/** Waits for the next change of a key. */
async function nextChange(store: EmbeddedStore, key: string, after: Revision): Promise<string> {
  for await (const { events } of store.watch({ start: key, end: afterKey(key) }, { after })) {
    const [event] = events;
    if (event !== undefined) return event.type;
  }
  throw new Error("The watch ended.");
}

/** Reads the whole store and asserts that its log tells the same as its entries. */
async function assertIntact(store: EmbeddedStore): Promise<Map<string, [Revision, number]>> {
  const found = new Map<string, [Revision, number]>();
  let page = await store.range(everything);
  const { revision } = page;
  for (;;) {
    for (const { key, modRevision, value } of page.entries) {
      found.set(key, [modRevision, value.byteLength]);
    }
    if (!page.more) break;
    const start = afterKey(page.entries.at(-1)?.key ?? "");
    page = await store.range({ start, end: everything.end }, { revision });
  }
  const logged = new Map<string, [Revision, number]>();
  let position = 1;
  for await (const batch of store.watch(everything, { after: 1 })) {
    for (const event of batch.events) {
      assert.ok(event.modRevision - position <= 1, "the log has a gap");
      position = event.modRevision;
      if (event.type === "delete") logged.delete(event.key);
      else logged.set(event.key, [event.modRevision, event.entry.value.byteLength]);
    }
    if (position >= revision) break;
  }
  assert.equal(position, revision);
  assert.deepEqual(new Map([...logged].sort()), new Map([...found].sort()));
  return found;
}

describe("embedded store, several processes", () => {
  test("guarded increments of four processes lose no update", async () => {
    await using folder = await makeDirectory();
    await using store = await openEmbeddedStore(folder);
    const seen: string[] = [];
    const watching = (async () => {
      for await (const { events } of store.watch(everything, { after: 1 })) {
        for (const event of events) {
          if (event.type === "put") seen.push(Buffer.from(event.entry.value).toString());
        }
        if (seen.length >= 400) return;
      }
    })();
    const programs = Array.from(
      { length: 4 },
      () => new Program("increment", folder.directory, "100"),
    );
    for (const program of programs) assert.equal(await program.ended(), 0);
    await watching;
    assert.deepEqual(
      seen,
      Array.from({ length: 400 }, (_, index) => String(index + 1)),
    );
  });

  test("a writer that is killed again and again loses nothing that it was told is done", async () => {
    await using folder = await makeDirectory();
    await using store = await openEmbeddedStore(folder);
    const told: string[] = [];
    for (let round = 0; round < KILLS; round++) {
      await using program = new Program("write", folder.directory, `round-${round}`);
      await program.said(20 + ((round * 53) % 200));
      await program.kill();
      told.push(...program.lines);
    }
    assert.ok(told.length > 20 * KILLS);
    // A writer that dies when its transaction is on disk, and before it has told readers, leaves
    // that to the next one.
    await store.commit([{ guards: [], writes: [put("after", Buffer.from("1"))] }]);
    const found = await assertIntact(store);
    for (const line of told) {
      const [key = "", revision, bytes] = line.split(" ");
      assert.deepEqual(found.get(key), [Number(revision), Number(bytes)], line);
    }
    await store.close();
    await using reopened = await openEmbeddedStore(folder);
    assert.deepEqual(await assertIntact(reopened), found);
  });

  test("a process that exits amid its writes ends well and leaves the store intact", async () => {
    await using folder = await makeDirectory();
    await using store = await openEmbeddedStore(folder);
    for (let round = 0; round < EXITS; round++) {
      await using program = new Program("exit", folder.directory, String(round * 13));
      assert.equal(await program.ended(), 0);
    }
    await assertIntact(store);
  });

  test("a process that forgets to close ends by itself", async () => {
    await using folder = await makeDirectory();
    await using program = new Program("leave", folder.directory);
    assert.equal(await program.ended(), 0);
    await using store = await openEmbeddedStore(folder);
    assert.notEqual(await store.get("left"), undefined);
  });

  test("the lease of a killed process is ended by another one, not before its time", async () => {
    await using folder = await makeDirectory();
    await using store = await openEmbeddedStore(folder);
    await using program = new Program("lease", folder.directory, "1500");
    await program.said(1);
    // All processes of a machine have one monotonic clock.
    const since = Number(program.lines[0]);
    await program.kill();
    await expect.poll(() => store.get("leased"), { interval: 5 }).toBeUndefined();
    const lasted = systemClock.monotonic() - since;
    assert.ok(lasted > 1_490, `${lasted} ms`);
  });

  test("a blocked main thread holds up neither others nor its own commits and leases", async () => {
    await using folder = await makeDirectory();
    await using store = await openBystander(folder.directory);
    const gate = join(folder.directory, "until");
    await using program = new Program("block", folder.directory, gate);
    await program.said(1);
    for (let iteration = 0; iteration < 50; iteration++) {
      await store.commit([{ guards: [], writes: [put("mine", Buffer.from(String(iteration)))] }]);
    }
    const { revision } = await store.range(everything, { limit: 1 });
    if ((await store.get("pending")) === undefined) await nextChange(store, "pending", revision);
    const leased = await store.get("leased");
    if (leased !== undefined) await nextChange(store, "leased", leased.modRevision);
    assert.deepEqual(program.lines, ["blocked"]);
    await writeFile(gate, "");
    assert.equal(await program.ended(), 0);
  });

  test("thirty idle watches cost next to nothing", async () => {
    await using folder = await makeDirectory();
    await using program = new Program("idle", folder.directory, "4000");
    await program.said(1);
    const [, used, , of] = (program.lines[0] ?? "").split(" ");
    assert.ok(Number(used) < Number(of) * 0.05, program.lines[0]);
  });
});
