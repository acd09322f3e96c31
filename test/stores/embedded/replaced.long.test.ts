import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { createApp, defineTask, openStore } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { putPart } from "../../support/etcd-driver.ts";

const REFUSED = { code: "STORE_REFUSED", applied: "no" };

describe("a store whose folder was deleted while a process has it open", () => {
  let folder: string;
  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), "etask-replaced-"));
  });
  afterEach(() => rm(folder, { recursive: true, force: true }));

  test("takes nothing that would be lost, and tells everybody who uses it", async () => {
    const url = `embedded:${join(folder, "store")}`;
    await using old = await openStore(url);
    const [written] = await old.commit([putPart("a")]);
    const watch = old.watch(prefixRange("b"), { after: written?.revision ?? 0 });
    const next = watch[Symbol.asyncIterator]().next();
    next.catch(() => {});
    await rm(join(folder, "store"), { recursive: true });
    await expect(old.commit([putPart("b")])).rejects.toMatchObject({
      ...REFUSED,
      message: expect.stringMatching(/was deleted after this process opened it/),
    });
    await using fresh = await openStore(url);
    await fresh.commit([putPart("c")]);
    await expect(old.commit([putPart("b")])).rejects.toMatchObject({
      ...REFUSED,
      message: expect.stringMatching(/was replaced after .* restart the process/),
    });
    await expect(old.get("a")).rejects.toMatchObject(REFUSED);
    await expect(next).rejects.toMatchObject(REFUSED);
    expect(await fresh.get("b")).toBeUndefined();
  });

  test("ends its workers and waits with an error", async () => {
    const store = `embedded:${join(folder, "store")}`;
    const never = defineTask({
      name: "never",
      run: (_input, { signal }) =>
        new Promise((_resolve, reject) => {
          signal.addEventListener("abort", () => reject(signal.reason));
        }),
    });
    await using app = await createApp({ store, tasks: [never], beat: false, logger: false });
    const worker = app.createWorker();
    await worker.start();
    const ended = worker.run();
    const result = (await never.delay()).result();
    await Promise.all([
      expect(result).rejects.toMatchObject(REFUSED),
      expect(ended).rejects.toMatchObject(REFUSED),
      rm(join(folder, "store"), { recursive: true }),
    ]);
  });
});
