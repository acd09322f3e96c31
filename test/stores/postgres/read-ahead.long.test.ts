import { expect, test } from "vitest";
import { openStore } from "../../../src/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { putText } from "./support.ts";

test("postgres: a watch that is behind reads only the batches that it is asked for", async () => {
  await using server = await startPostgres({ fsync: "off", track_functions: "pl" });
  {
    await using store = await openStore(server.url);
    const after = await putText(store, "start");
    // Three of these fill a batch.
    for (let n = 0; n < 12; n += 1) await putText(store, `a/${n}`, "x".repeat(800_000));
    const keys: string[] = [];
    for await (const { events } of store.watch(prefixRange("a/"), { after })) {
      // The consumer's own work, during which the watch could read on.
      for (const { key } of events) await store.get(key);
      if (keys.push(...events.map(({ key }) => key)) >= 6) break;
    }
    expect(keys).toEqual(["a/0", "a/1", "a/2", "a/3", "a/4", "a/5"]);
  }
  // A backend reports its counts when it ends.
  const others = `select from pg_stat_activity
    where backend_type = 'client backend' and pid <> pg_backend_pid()`;
  await expect.poll(() => server.sql(others)).toEqual([]);
  const calls = "select calls from pg_stat_user_functions where funcname = 'changes'";
  expect(await server.sql(calls)).toEqual([{ calls: "2" }]);
});
