import { expect, test, vi } from "vitest";
import { encrypt } from "../../../src/codec/index.ts";
import { createApp } from "../../../src/index.ts";
import { rpcTask, serveAgent } from "../../../src/kinds/rpc/index.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { HANG_MS } from "../../support/hang.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { scenarioStores } from "../../system/scenario/stores.ts";
import { jsonLines, makeSandbox } from "../cli/command.ts";
import type * as isolated from "./eraser.ts";
import { defineIngest, INDEXES, idsOf, keysWith } from "./support.ts";

const tag = "tenant:acme";

test.each(scenarioStores)("erase: needs no key for encrypted tasks, on $name", async ({ open }) => {
  await using fixture = await open();
  const options = { store: fixture.url, logger: false } as const;
  const ingest = defineIngest();
  const codec = encrypt({ keys: [Buffer.alloc(32, 1).toString("base64")] });
  await using _app = await createApp({ ...options, tasks: [ingest], codec });
  const jobs = Array.from({ length: 500 }, () => ({ tenant: tag }));
  const tasks = await ingest.delayMany(jobs, { tags: [..."2345678"] });
  await using keyless = await createApp(options);
  expect(await idsOf(keyless, tag)).toEqual(tasks.map(({ id }) => id).reverse());
  const start = Date.now();
  const [one, other] = await Promise.all([keyless.erase({ tag }), keyless.erase({ tag })]);
  expect([one.complete, other.complete, one.removed + other.removed]).toEqual([true, true, 500]);
  expect(one.historyUntil?.getTime()).toBeGreaterThan(start + 300_000);
  expect(await keysWith(keyless.store, INDEXES)).toEqual([]);
  // The directory of the index keeps the names of task types.
  expect(await keysWith(keyless.store, /tenant:|ingest/)).toEqual([
    "lane/cancelled/default/ingest",
    "lane/pending/default/ingest",
  ]);
});

test.each(scenarioStores.slice(1))(
  "erase: from a thread, it stops a call at an agent",
  async ({ open }) => {
    await using fixture = await open();
    const { eraser }: typeof isolated = await import(
      compiledProgram(new URL("./eraser.ts", import.meta.url))
    );
    const call = rpcTask<string>({ name: "hold", method: "hold", agent: "node", tags: [tag] });
    await using app = await createApp({ store: fixture.url, tasks: [eraser, call], logger: false });
    let hasBegun = false;
    await using _agent = await serveAgent({
      store: app.store,
      leaseTtl: LONG_LEASE_MS,
      name: "node",
      methods: {
        hold: (_input, { signal }) => {
          hasBegun = true;
          return new Promise((resolve) =>
            signal.addEventListener("abort", () => resolve("SECRET")),
          );
        },
      },
    });
    await app.createWorker().start();
    await call.delay("SECRET");
    await vi.waitUntil(() => hasBegun, HANG_MS);
    const task = await eraser.delay(fixture.url, { tags: [tag] });
    expect(await task.result()).toMatchObject([{ id: task.id, reason: "caller" }]);
    expect(await keysWith(app.store, /^accepted|SECRET/)).toEqual([]);
  },
);

test("tasks erase: needs a confirmation, except for a dry run", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.etask("enqueue", "ingest", "--tag", tag);
  const erase = (...flags: string[]) => sandbox.etask("tasks", "erase", tag, ...flags);
  expect(await erase()).toMatchObject({ code: 2, stderr: expect.stringContaining("confirm") });
  expect(await erase("--dry-run")).toMatchObject({
    code: 0,
    stdout: "1 task and no schedules would be removed, 0 left",
  });
  const { stdout } = await erase("--confirm", tag, "--json");
  expect(jsonLines(stdout)).toMatchObject([{ complete: true, removed: 1 }]);
});
