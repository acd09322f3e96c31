/** Hints save reads of the log, and nothing depends on them. No store ticks here. */
import { expect, onTestFinished, test, vi } from "vitest";
import { openStore } from "../../../src/index.ts";
import { del, keyAbsent, keyUnchanged, put } from "../../../src/store/part.ts";
import { Statements } from "../../../src/store/postgres/statements.ts";
import { keyRange, prefixEnd, prefixRange } from "../../../src/store/range.ts";
import { HANG_MS } from "../../support/hang.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { putText } from "./support.ts";
import { countLogReads, follow, openChannel, startListening } from "./watching.ts";

const server = postgresForFile({ fsync: "off" });
const VALUE = Buffer.from("1");
const TOO_LARGE_FOR_A_HINT = "x".repeat(1_025);

async function openPair() {
  const url = newStoreIn(server().url);
  const s = new URL(url).searchParams.get("schema");
  const writer = await openStore(url, { tend: false });
  const reader = await openStore(url, { tend: false });
  onTestFinished(async () => void (await Promise.all([writer.close(), reader.close()])));
  const catchUp = await startListening(reader, writer);
  const putUnannounced = async (key: string) => {
    const [row] = await server().sql(`insert into ${s}.durable
      select ${s}.write(${s}.lock(), '{${key}}', '{1}', null) returning revision`);
    return Number(row?.revision);
  };
  return { url, s, writer, reader, catchUp, putUnannounced, after: await catchUp() };
}

test("the log is read only for commits with a key in a watched range", async () => {
  const { writer, reader, catchUp } = await openPair();
  const cases = [
    {
      range: keyRange("task/a#state"),
      own: "task/a#state",
      others: ["task/a#spec", "task/b#state"],
    },
    { range: prefixRange("stream/a#"), own: "stream/a#1/!", others: ["stream/ab#1/!"] },
    { range: prefixRange("task/a/"), own: "task/a/b#state", others: ["task/b/a#state"] },
    {
      range: prefixRange("ready/p/1/"),
      own: "ready/p/1/a",
      others: ["ready/p/2/a", "ready/r/1/a"],
    },
    {
      range: { start: "ready/q/70/", end: prefixEnd("ready/q/9/") },
      own: "ready/q/81/a",
      others: Array.from({ length: 8 }, (_, shard) => `ready/q/${shard}/a`),
    },
  ];
  for (const { range, own, others } of cases) {
    const next = follow(reader, range, await catchUp());
    using reads = countLogReads();
    for (const key of [...others, own]) await putText(writer, key, TOO_LARGE_FOR_A_HINT);
    expect(await next()).toEqual([own]);
    expect(reads.take()).toBe(1);
  }
});

test("watches from recent revisions share one read, or need none", async () => {
  const { writer, reader, catchUp } = await openPair();
  const revisions: number[] = [];
  for (let n = 0; n < 30; n += 1) revisions.push(await putText(writer, `key/${n}`));
  await catchUp();
  using reads = countLogReads();
  const early = revisions.map((after, n) => follow(reader, keyRange(`key/${n}`), after));
  await reader.get("key/0");
  expect(reads.take()).toBe(0);
  const writes = Array.from({ length: 40 }, (_, n) => put(`key/${n}`, VALUE));
  await writer.commit(writes.map((write) => ({ guards: [], writes: [write] })));
  const expected = revisions.map((_, n) => [`key/${n}`]);
  expect(await Promise.all(early.map((next) => next()))).toEqual(expected);
  expect(reads.take()).toBe(1);
  const changed = revisions.map((at, n) => follow(reader, keyRange(`key/${n}`), at - (n % 2)));
  const counts = await Promise.all(changed.map(async (next) => (await next()).length));
  expect(counts).toEqual(revisions.map((_, n) => 1 + (n % 2)));
  expect(reads.take()).toBe(1);
});

test("a commit without a hint is not forgotten while nothing is watched", async () => {
  const url = newStoreIn(server().url);
  await using writer = await openStore(url, { tend: false });
  await using reader = await openStore(url, { tend: false });
  const first = new AbortController();
  const after = await (await startListening(reader, writer, first.signal))();
  first.abort();
  using notified = vi.spyOn(Statements.prototype, "awaitsCommitFrom");
  const writes = Array.from({ length: 40 }, (_, n) => put(`key/${n}`, VALUE));
  await writer.commit(writes.map((write) => ({ guards: [], writes: [write] })));
  await vi.waitUntil(() => notified.mock.calls.length > 0, HANG_MS);
  expect(await follow(reader, keyRange("key/0"), after)()).toEqual(["key/0"]);
});

test("own commits and reads cause no read of the log", async () => {
  const { writer, reader, after } = await openPair();
  const next = follow(reader, prefixRange("in/"), after);
  using reads = countLogReads();
  await putText(reader, "out");
  await reader.commit([{ guards: [keyAbsent("in/a")], writes: [put("in/a", VALUE)] }]);
  await reader.get("out");
  expect(await next()).toEqual(["in/a"]);
  await putText(writer, "in/b");
  expect(await next()).toEqual(["in/b"]);
  await putText(reader, "out");
  expect(reads.take()).toBe(1);
});

test("a deletion needs no read, unless its part may have been refused", async () => {
  const { writer, reader, catchUp } = await openPair();
  const at = await putText(writer, "in/a");
  await putText(writer, "in/b");
  const next = follow(reader, prefixRange("in/"), await catchUp());
  const remove = (key: string) => ({ guards: [keyUnchanged(key, at)], writes: [del(key)] });
  using reads = countLogReads();
  await writer.commit([remove("in/a")]);
  expect(await next()).toEqual(["in/a"]);
  expect(reads.take()).toBe(0);
  await writer.commit([remove("in/b"), { guards: [], writes: [put("out", VALUE)] }]);
  await writer.commit([{ guards: [], writes: [del("in/absent"), put("out", VALUE)] }]);
  await putText(writer, "in/c");
  expect(await next()).toEqual(["in/c"]);
});

test("compaction ends only the watches that needed what it has removed", async () => {
  const { writer, reader, catchUp, after } = await openPair();
  const skipping = follow(reader, keyRange("a"), after);
  await putText(writer, "b");
  const kept = await catchUp();
  await writer.upkeep?.compact(kept);
  await putText(writer, "a");
  expect(await skipping()).toEqual(["a"]);
  const [late, inTime] = [
    follow(reader, keyRange("b"), after),
    follow(reader, keyRange("a"), kept),
  ];
  await expect(late()).rejects.toMatchObject({ code: "HISTORY_LOST" });
  expect(await inTime()).toEqual(["a"]);
});

test("changes without a hint arrive: long keys, ended leases, deposits, lost ones", async () => {
  const { s, writer, reader, putUnannounced, after } = await openPair();
  const next = follow(reader, prefixRange("in/"), after);
  const long = Array.from({ length: 10 }, (_, n) => `in/${n}`.padEnd(1_000, "x"));
  await writer.commit([{ guards: [], writes: long.map((key) => put(key, VALUE)) }]);
  expect(await next()).toEqual(long);

  const { id } = await writer.grant(60_000);
  await writer.commit([{ guards: [], writes: [put("in/leased", VALUE, id)] }]);
  await writer.revoke(id);
  expect(await next(2)).toEqual(["in/leased", "in/leased"]);

  await server().sql(`insert into ${s}.inbox values ('in/deposit', 'refused', '1', '{}', '{}')`);
  await writer.commit([
    { guards: [keyAbsent("in/deposit")], writes: [put("out/a", VALUE)] },
    { guards: [], writes: [put("out/b", VALUE)] },
  ]);
  expect(await next()).toEqual(["in/deposit"]);

  await putUnannounced("in/before-a-hint");
  await putText(writer, "out/a");
  expect(await next()).toEqual(["in/before-a-hint"]);
  await putUnannounced("in/before-a-read");
  await reader.get("out/a");
  expect(await next()).toEqual(["in/before-a-read"]);
});

test("a repeated or malformed hint hides no change", async () => {
  const { url, writer, reader, putUnannounced, after } = await openPair();
  await using channel = await openChannel(url);
  const next = follow(reader, keyRange("in"), after);
  const [, signature, hint] = (await channel.payloadOf(await putText(writer, "out"))).split(" ");
  for (const rest of [` ${signature} ${hint}`, ` 00 ${hint}`, ` ${signature} ?`, "000", "x"]) {
    await channel.send(`${await putUnannounced("in")}${rest}`);
    expect(await next()).toEqual(["in"]);
  }
});

test("a hint shows neither its key, nor its length, nor that it is written again", async () => {
  const { url, writer } = await openPair();
  await using channel = await openChannel(url);
  const hints: string[] = [];
  for (const key of ["task/order-17", "task/order-17", "a"]) {
    const [, , hint = ""] = (await channel.payloadOf(await putText(writer, key))).split(" ");
    expect(hint + atob(hint)).not.toContain("order-17");
    hints.push(hint);
  }
  expect(new Set(hints.map((hint) => hint.slice(-20))).size).toBe(3);
  expect(new Set(hints.map(({ length }) => length)).size).toBe(1);
  expect((await writer.range({ start: "u", end: "\xff" })).entries).toEqual([]);
});
