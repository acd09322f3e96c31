import { expect, test } from "vitest";
import * as current from "../../../src/index.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { collect, keysUnder, shownAfter, storedOf, text } from "./support.ts";
import { inline, inProcess, inThread, wordOf } from "./tasks.ts";

const WORDS = Array.from({ length: 3_000 }, (_, index) => wordOf(index, 2));

async function expectWords(store: string, task: typeof inline) {
  const options = { store, tasks: [task], logger: false, streamBytesMax: "1MiB" } as const;
  await using app = await current.createApp(options);
  await app.createWorker().start();
  const handle = await task.delay(WORDS.length);
  expect(shownAfter(await collect(handle.stream(text)))).toEqual(WORDS);
  expect(await storedOf(handle)).toEqual(WORDS);
  await app.tasks.remove(handle.id);
  expect(await keysUnder(app.store, "stream/")).toEqual([]);
  const endless = await task.delay(1e9);
  expect(await endless.settle()).toMatchObject({ error: { code: "PAYLOAD_TOO_LARGE" } });
  const silent = await task.delay(0, { timeout: { soft: 20, hard: "1h" } });
  expect(await silent.settle()).toMatchObject({ error: { code: "ATTEMPT_TIMEOUT" } });
}

/** Parallel children, each of which fails once after it has written. */
async function expectChildren(store: string) {
  const parent = current.defineTask({
    name: "parent",
    async run(_: null, ctx) {
      await ctx.all([..."abc"].map((as) => ctx.run(inline, 300, { as, streams: true })));
      await ctx.stream(text).write("last");
    },
  });
  await using app = await current.createApp({ store, tasks: [parent, inline], logger: false });
  await app.createWorker().start();
  const handle = await parent.delay(null);
  const live = await collect(handle.stream(text));
  const shown = shownAfter(live);
  expect([shown.length, shown.at(-1)]).toEqual([901, "last"]);
  expect(await storedOf(handle)).toEqual(shown);
  const half = live.slice(0, live.length / 2);
  await collect(handle.stream(text, { after: half.at(-1)?.cursor }), half);
  expect(shownAfter(half)).toEqual(shown);
}

test.each([inThread, inProcess])("a handler in a $name writes a stream", (task) =>
  expectWords("memory:", task),
);

test.each([
  ["etcd", startEtcd],
  ["PostgreSQL", startPostgres],
] as const)("a stream on %s", async (_, startServer) => {
  await using server = await startServer();
  await expectWords(server.url, inline);
  await expectChildren(server.url);
});
