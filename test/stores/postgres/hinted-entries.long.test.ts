/** Values in hints save reads of the log, and change no event. No store ticks here. */
import * as fc from "fast-check";
import { expect, onTestFinished, test, vi } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { del, keyAbsent, keyPresent, type Part, put } from "../../../src/store/part.ts";
import { commitCall } from "../../../src/store/postgres/commit.ts";
import { openPostgresStore } from "../../../src/store/postgres/postgres-store.ts";
import { RecentKeys } from "../../../src/store/postgres/recent-keys.ts";
import { writingSql } from "../../../src/store/postgres/sql/writing.ts";
import { channelOf, type PostgresLocation } from "../../../src/store/postgres/url.ts";
import { keyRange, prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import { parseStoreUrl } from "../../../src/store/store-url.ts";
import { extent } from "../../support/extent.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { begin, putText } from "./support.ts";
import {
  countLogReads,
  follow,
  followEvents,
  loggedEvents,
  openChannel,
  startListening,
} from "./watching.ts";

const server = postgresForFile({ fsync: "off" });
const READY = prefixRange("ready/");

/** A writer and a listening reader. Their check of the roles ages only by `time.ms`. */
async function openPair() {
  const url = newStoreIn(server().url);
  const location = parseStoreUrl(url) as PostgresLocation;
  const time = { ms: 0 };
  const clock = { ...systemClock, monotonic: () => time.ms };
  const writer = await openPostgresStore(location, { tend: false, clock });
  const reader = await openPostgresStore(location, { tend: false, clock });
  onTestFinished(async () => void (await Promise.all([writer.close(), reader.close()])));
  const catchUp = await startListening(reader, writer);
  return { url, s: location.schema, time, writer, reader, catchUp, after: await catchUp() };
}

const anyValue = fc.oneof(
  fc.uint8Array({ maxLength: 8 }).map((bytes) => Buffer.from(bytes)),
  fc.constantFrom("", "\t", "\x01", "a b\r", "a\nb", "Grüße 🌍").map((text) => Buffer.from(text)),
  fc.constantFrom(1_023, 1_024, 1_025, 2_048).map((length) => Buffer.alloc(length, 0xe9)),
);

/** No more than three changes, so that all small values fit into the hint. */
const anyCommit = fc.record({
  isOwn: fc.boolean(),
  changes: fc.uniqueArray(
    fc.record({
      key: fc.constantFrom("ready/a", "ready/b c", "permit/a", "task/a#state", "other"),
      value: anyValue,
      kind: fc.constantFrom("put", "put", "put", "put", "put", "delete", "leased", "refused"),
    }),
    { selector: ({ key }) => key, minLength: 1, maxLength: 3 },
  ),
});

test("events from hints equal those of the log, which is read only if it must be", async () => {
  const { s, writer, reader, after } = await openPair();
  const range = { start: "p", end: "u" };
  const next = followEvents(reader, range, after);
  const { id } = await writer.grant(600_000);
  const delivered: unknown[] = [];
  let withoutRead = 0;
  using reads = countLogReads();
  const property = fc.property(anyCommit, async ({ isOwn, changes }) => {
    const parts = changes.map(({ key, value, kind }): Part => {
      if (kind === "delete") return { guards: [keyPresent(key)], writes: [del(key)] };
      const guards = kind === "refused" ? [keyAbsent("mark")] : [];
      return { guards, writes: [put(key, value, kind === "leased" ? id : undefined)] };
    });
    const last = { guards: [], writes: [put("ready/last", Buffer.from("1"))] };
    const results = await (isOwn ? reader : writer).commit([...parts, last]);
    delivered.push(...(await next()));
    const isHinted = changes.every(({ key, value, kind }, index) => {
      const fits = kind === "put" && value.length <= 1_024 && !value.includes("\n");
      return results[index]?.applied && (fits || kind === "delete" || key === "other");
    });
    expect(reads.take()).toBe(isHinted ? 0 : 1);
    if (isHinted) withoutRead += 1;
  });
  await fc.assert(property, { numRuns: extent(300, 3_000), endOnFailure: true });
  expect(delivered).toEqual(await loggedEvents(server(), s, range, after));
  expect(withoutRead).toBeGreaterThan(50);
});

test("the largest hint fits into a notification, and a byte or key more costs a read", async () => {
  const { s, writer, reader, after } = await openPair();
  const next = followEvents(reader, READY, after);
  const delivered: unknown[] = [];
  using reads = countLogReads();
  const readsFor = async (lengths: readonly number[]) => {
    const writes = lengths.map((length, n) => put(`ready/${n + 10}`, Buffer.alloc(length, 65 + n)));
    await writer.commit(writes.map((write) => ({ guards: [], writes: [write] })));
    delivered.push(...(await next()));
    return reads.take();
  };
  // With its key and marks, each takes 128 bytes.
  const full = Array<number>(32).fill(117);
  expect([await readsFor(full), await readsFor(full)]).toEqual([0, 0]);
  expect([await readsFor(full.with(0, 118)), await readsFor(Array(33).fill(1))]).toEqual([1, 1]);
  expect(delivered).toEqual(await loggedEvents(server(), s, READY, after));
});

test("a value with wrong or missing versions counts for nothing", async () => {
  const { url, s, writer, reader, after } = await openPair();
  // Commits notify another channel, and the test passes their payloads on.
  const functions = writingSql(`"${s}"`, channelOf("detour"));
  await server().sql(`do $all$ begin ${functions} end $all$`);
  await using detour = await openChannel(`${server().url}?schema=detour`);
  await using channel = await openChannel(url);
  const next = followEvents(reader, READY, after);
  using reads = countLogReads();
  let earlier = "";
  const readsWith = async (change: (versions: string) => string) => {
    const fields = (await detour.payloadOf(await putText(writer, "ready/a"))).split(" ");
    const versions = String(fields.pop());
    await channel.send([...fields, change(versions)].join(" ").trim());
    earlier = versions;
    expect(await next()).toMatchObject([{ entry: await writer.get("ready/a") }]);
    return reads.take();
  };
  expect([await readsWith(String), await readsWith(String)]).toEqual([0, 0]);
  const changes: ((versions: string) => string)[] = [
    () => "",
    () => "no-hex",
    () => earlier,
    (versions) => versions.slice(32),
    (versions) => versions.slice(0, -2),
    (versions) => (versions.startsWith("0") ? "1" : "0") + versions.slice(1),
  ];
  for (const change of changes) expect(await readsWith(change)).toBe(1);
});

test.each(["select on etask.entries", "select (value) on etask.entries", "pg_read_all_data"])(
  "values are ignored while a role has only %s",
  async (right) => {
    const { s, time, writer, reader, after } = await openPair();
    const next = follow(reader, READY, after);
    using reads = countLogReads();
    const readsAMinuteAfter = async (sql: string) => {
      await server().sql(sql.replace("etask.", `${s}.`));
      time.ms += 60_000;
      for (let n = 0; n < 3; n += 1) await Promise.all([putText(writer, "ready/a"), next()]);
      return reads.take();
    };
    await server().sql("create role reports noinherit");
    onTestFinished(
      async () => void (await server().sql("drop owned by reports; drop role reports")),
    );
    expect(await readsAMinuteAfter("grant select on etask.tasks to reports")).toBe(1);
    expect(await readsAMinuteAfter(`grant ${right} to reports`)).toBe(3);
    expect(await readsAMinuteAfter("grant insert on etask.entries to reports")).toBe(1);
  },
);

test("a notification shows neither a value nor its versions", async () => {
  const { url, writer } = await openPair();
  await using channel = await openChannel(url);
  const created = await putText(writer, "ready/a");
  const payloads: string[] = [];
  for (const text of ["card 4242", "card 4242", ""]) {
    const payload = await channel.payloadOf(await putText(writer, "ready/a", text));
    const [, , hint = "", versions] = payload.split(" ");
    expect(payload + atob(hint)).not.toContain("card 4242");
    expect(versions).toMatch(/^[0-9a-f]{64}$/);
    expect(versions).not.toMatch(new RegExp(`${created.toString(16)}|0{12}`));
    payloads.push(payload);
  }
  expect(new Set(payloads.map((payload) => payload.slice(-64, -48))).size).toBe(3);
  expect(new Set(payloads.map(({ length }) => length)).size).toBe(1);
});

test("a value that is written twice is sent once", async () => {
  const { writer } = await openPair();
  const [spec, state] = [Buffer.alloc(3_000, "s"), Buffer.from("1")];
  const parts = [{ guards: [], writes: [put("a", spec), put("b", spec), put("c", state)] }];
  expect(commitCall(parts, "").values.join("").length).toBeLessThan(4_000);
  await writer.commit(parts);
  const { entries } = await writer.range({ start: "a", end: "d" });
  expect(entries.map(({ value }) => value)).toEqual([spec, spec, state]);
});

/** Makes the reader begin a read of the log, which has no answer until the result is disposed. */
async function holdRead(url: string, s: string, writer: Store) {
  await server().sql(`alter function ${s}.changes rename to free_changes;
    create function ${s}.changes(bigint, bytea[], out reached bigint, out newest bigint,
      out events text) language sql set lock_timeout = 0 as $$
    select pg_advisory_xact_lock_shared(1); select * from ${s}.free_changes($1, $2) $$`);
  const holder = await begin(url);
  await holder.query("select pg_advisory_xact_lock(1)");
  await putText(writer, "mark");
  await expect.poll(() => server().sql("select from pg_locks where not granted")).toHaveLength(1);
  return holder;
}

test("during a read, a watch follows hints, but not past a change that they lack", async () => {
  const { url, s, writer, reader, after } = await openPair();
  const [ready, all] = [follow(reader, READY, after), follow(reader, prefixRange(""), after)];
  {
    await using _held = await holdRead(url, s, writer);
    await putText(writer, "ready/a");
    expect(await ready()).toEqual(["ready/a"]);
    expect(await follow(reader, READY, after)()).toEqual(["ready/a"]);
  }
  await putText(writer, "ready/b");
  expect(await ready()).toEqual(["ready/b"]);
  expect(await all(3)).toEqual(["mark", "ready/a", "ready/b"]);
});

test("a watch that begins during a read causes no work for the others", async () => {
  const { url, s, writer, reader, after } = await openPair();
  await using _held = await holdRead(url, s, writer);
  using lookUps = vi.spyOn(RecentKeys.prototype, "eventsAt");
  for (let n = 0; n < 200; n += 1) follow(reader, keyRange(`task/${n}#state`), after);
  // Each looks at the revision of the mark, and at the one that follows.
  expect(lookUps.mock.calls.length).toBeLessThanOrEqual(2 * 200);
});

/** Writes the keys `ready/0` and so on, 10 ms apart by the stores' clock, and returns them. */
async function putSpaced(writer: Store, time: { ms: number }, count: number): Promise<string[]> {
  const keys = Array.from({ length: count }, (_, n) => `ready/${n}`);
  for (const key of keys) {
    time.ms += 10;
    await putText(writer, key);
  }
  return keys;
}

test("watches from before the remembered hints miss nothing, and share one read", async () => {
  const { s, time, writer, reader, catchUp, after } = await openPair();
  await putSpaced(writer, time, 100);
  await catchUp();
  using reads = countLogReads();
  const watches = Array.from({ length: 20 }, () => followEvents(reader, READY, after));
  const logged = await loggedEvents(server(), s, READY, after);
  for (const next of watches) expect(await next(100)).toEqual(logged);
  expect(reads.take()).toBe(1);
});

test("a consumer that pauses for longer than hints are remembered causes no read", async () => {
  const { time, writer, reader, after } = await openPair();
  const next = follow(reader, READY, after);
  const keepingUp = follow(reader, keyRange("ready/99"), after);
  await putText(writer, "ready/first");
  expect(await next()).toEqual(["ready/first"]);
  const isLastThere = keepingUp();
  using reads = countLogReads();
  const keys = await putSpaced(writer, time, 100);
  await isLastThere;
  expect(await next(100)).toEqual(keys);
  expect(reads.take()).toBe(0);
});
