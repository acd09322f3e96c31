import { expect, test, vi } from "vitest";
import { systemClock } from "../../base/time/clock.ts";
import { STALE_ANSWERS_MAX } from "../fresh-reads.ts";
import { prefixRange } from "../range.ts";
import type { Revision } from "../store.ts";
import type { Proof } from "./continuity.ts";
import { Database } from "./database.ts";
import { PageSource } from "./reader.ts";

const KEPT: Proof = { verdict: "kept", server: "primary", revision: 10 };

/** A process that has seen revision 10. Its reads are answered at these revisions, in turn. */
function setup(answers: Revision[], proof = KEPT) {
  const rows = vi.fn(async () => [[String(answers.shift()), "f", "f", null, null, "f"]]);
  const statements = { rows, row: async () => [null], renewConnections() {} };
  const database = new Database(statements as never, '"etask"', { missing: [] } as never);
  Object.assign(database, { server: "primary", seen: 10 });
  vi.spyOn(database.continuity, "prove").mockResolvedValue(proof);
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

test("a read fails if its answers stay old", async () => {
  const { read } = setup(Array(STALE_ANSWERS_MAX).fill(9));
  await expect(read()).rejects.toMatchObject({ code: "STORE_UNAVAILABLE" });
});

test("a read may be older after a loss", async () => {
  const { read } = setup([5, 5], { verdict: "lost", server: "restored", revision: 5 });
  expect(await read()).toMatchObject({ revision: 5 });
});
