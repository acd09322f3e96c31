/** PostgreSQL writes a large answer to a temporary file before it sends a byte. */
import { expect, test } from "vitest";
import { openStore } from "../../../src/index.ts";
import { put } from "../../../src/store/part.ts";
import { keyRange, prefixRange } from "../../../src/store/range.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";

const server = postgresForFile();
const MIB = 1_048_576;

/** Sets the limit before the store connects. */
async function storeWith(count: number, bytes: number, tempFileLimit: string) {
  await server().sql(`alter role all set temp_file_limit = '${tempFileLimit}'`);
  const store = await openStore(newStoreIn(server().url));
  const keys = Array.from({ length: count }, (_, index) => `key/${100 + index}`);
  for (const [index, key] of keys.entries()) {
    await store.commit([{ guards: [], writes: [put(key, Buffer.alloc(bytes, index))] }]);
  }
  return { store, keys, [Symbol.asyncDispose]: () => store.close() };
}

test("the reads of one turn make no answer beyond 16 MiB", async () => {
  await using filled = await storeWith(32, MIB, "-1");
  const { store, keys } = filled;
  // An error of another kind, so that only the bound helps, and not a smaller repetition.
  const [{ schema }] = (await server().sql(
    "select max(schemaname) as schema from pg_tables where tablename = 'entries'",
  )) as [{ schema: string }];
  const parameters = "bytea[], bytea[], int[], bytea[], bigint, boolean";
  await server().sql(`
    alter function ${schema}.pages(${parameters}) rename to any_pages;
    create function ${schema}.pages(${parameters})
    returns table (as_of bigint, deposited boolean, more boolean, total bigint, page text)
    language plpgsql as $$ begin
      assert (select coalesce(sum(length(p.page)), 0) / 2 <= ${17 * MIB}
        from ${schema}.any_pages($1, $2, $3, $4, $5, $6) p);
      return query select * from ${schema}.any_pages($1, $2, $3, $4, $5, $6);
    end $$`);
  const entries = await Promise.all([...keys, "absent"].map((key) => store.get(key)));
  expect(entries.map((entry) => entry?.value[MIB - 1])).toEqual([...keys.keys(), undefined]);
  const withheld = await store.range(keyRange("key/100"), { bytesMax: MIB - 1 });
  expect(withheld).toMatchObject({ entries: [], more: true });
  expect((await store.range(keyRange("key/100"), { bytesMax: MIB })).entries.length).toBe(1);
});

test("a read that is too large for the server is repeated smaller", async () => {
  await using filled = await storeWith(32, MIB / 4, "1MB");
  const { store, keys } = filled;
  const entries = await Promise.all(keys.map((key) => store.get(key)));
  expect(entries.map((entry) => entry?.value[0])).toEqual([...keys.keys()]);
  const page = await store.range(prefixRange("key/"));
  expect([page.entries.map(({ key }) => key), page.more]).toEqual([keys, false]);
});
