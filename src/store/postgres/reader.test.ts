import { expect, test, vi } from "vitest";
import { systemClock } from "../../base/time/clock.ts";
import { STALE_ANSWERS_MAX } from "../fresh-reads.ts";
import { prefixRange } from "../range.ts";
import type { Revision } from "../store.ts";
import { Database } from "./database.ts";
import { PageSource } from "./reader.ts";

/** A proof selects the server, its newest revision, and its newest one up to ours. */
const KEPT = ["primary", "10", "10"];

/** A process that has seen revision 10. Its reads are answered at these revisions, in turn. */
function setup(answers: Revision[], proof = KEPT) {
  const rows = vi.fn(async ({ rowCount }: { rowCount: number }) =>
    Array(rowCount).fill([String(answers.shift()), "f", "f", null, null, "f"]),
  );
  const row = async ({ text }: { text: string }) =>
    text.includes("readable(null)") ? proof : [null];
  const statements = { rows, row, renewConnections() {} };
  const location = { schema: "etask", settings: {} };
  const database = new Database(statements as never, location as never, {} as never);
  Object.assign(database, { server: "primary", highestRevision: 10 });
  const source = new PageSource(database, systemClock);
  const read = (revision?: Revision) =>
    source.read({ range: prefixRange("k"), limit: 1, revision, count: false });
  return { read, rows };
}

test("a read that is older than what the process has seen is repeated", async () => {
  const { read } = setup([9, 10]);
  expect(await read()).toMatchObject({ revision: 10 });
});

test("a fresh read, and a read of the past, take one statement each", async () => {
  const { read, rows } = setup([10, 3]);
  expect([await read(), await read(3)]).toMatchObject([{ revision: 10 }, { revision: 3 }]);
  expect(rows).toHaveBeenCalledTimes(2);
});

test("reads of one turn share a statement only with those of their revision", async () => {
  const { read, rows } = setup([3, 10, 4]);
  const pages = await Promise.all([read(3), read(), read(4), read(3), read()]);
  expect(pages.map(({ revision }) => revision)).toEqual([3, 10, 4, 3, 10]);
  expect(rows).toHaveBeenCalledTimes(3);
});

test("a read fails if its answers stay old", async () => {
  const { read } = setup(Array(STALE_ANSWERS_MAX).fill(9));
  await expect(read()).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
});

test("a read may be older after a loss", async () => {
  const { read } = setup([5, 5], ["restored", "5", "5"]);
  expect(await read()).toMatchObject({ revision: 5 });
});
