import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createVirtualClock } from "../../testing/virtual-clock.ts";
import { put } from "../part.ts";
import { keyRange } from "../range.ts";
import { openEmbeddedStore } from "./embedded-store.ts";
import { NOTICE_FILE } from "./notice.ts";

test("watch: a quiet one outlasts its history, and needs no notice", async () => {
  const directory = mkdtempSync(join(tmpdir(), "etask-watch-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const clock = createVirtualClock();
  const options = { directory, inline: true, clock, historyMs: 5_000 };
  await using writer = await openEmbeddedStore(options);
  await using reader = await openEmbeddedStore({ ...options, tend: false });
  const write = (key: string) => writer.commit([{ guards: [], writes: [put(key, Buffer.of(1))] }]);
  const after = (await write("loud"))[0]?.revision ?? 0;
  // The writer keeps the old file, and the reader watches the new one.
  rmSync(join(directory, NOTICE_FILE));
  writeFileSync(join(directory, NOTICE_FILE), "");
  const watch = () => reader.watch(keyRange("quiet"), { after })[Symbol.asyncIterator]().next();
  const quiet = watch();
  for (let round = 0; round < 4; round += 1) {
    await write("loud");
    await clock.advance(20_000);
  }
  await expect(watch()).rejects.toMatchObject({ code: "HISTORY_LOST" });
  await write("quiet");
  await clock.advance(1_000);
  expect((await quiet).value.events).toMatchObject([{ key: "quiet" }]);
});
