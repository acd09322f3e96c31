import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { createSeededRandom } from "../../testing/seeded-random.ts";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { openDirectory } from "./directory.ts";
import { openEmbeddedStore } from "./embedded-store.ts";
import { trimHistory } from "./history.ts";
import { compactRevision } from "./reading.ts";
import { closeDataFile, transaction } from "./tables.ts";

const SECOND = 1_000;

test("history: if it takes too much space it is kept for 30 s only, until there is space", async () => {
  const directory = join(mkdtempSync(join(tmpdir(), "etask-")), "store");
  const clock = createVirtualClock();
  const store = await openEmbeddedStore({ directory, inline: true, clock, tend: false });
  const tables = openDirectory(directory, createSeededRandom(1));
  try {
    const revisions: number[] = [];
    for (let second = 0; second < 60; second += 1) {
      const write = { op: "put", key: `k${second}`, value: new Uint8Array(1_000) } as const;
      const [result] = await store.commit([{ guards: [], writes: [write] }]);
      revisions.push(result?.revision ?? 0);
      await clock.advance(SECOND);
    }
    const trim = (bytesMax?: number) => {
      transaction(tables, () => ({ more: trimHistory(tables, clock.now(), 300_000, bytesMax) }));
      return compactRevision(tables);
    };
    expect(trim()).toBe(0);
    expect(trim(65_536)).toBe(0);
    expect(trim(1)).toBe(revisions[29]);
  } finally {
    await closeDataFile(tables);
    await store.close();
    rmSync(join(directory, ".."), { recursive: true });
  }
});
