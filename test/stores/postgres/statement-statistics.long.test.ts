/** Operators and the benchmarks count our statements with the extension `pg_stat_statements`. */
import { expect, test } from "vitest";
import { openStore } from "../../../src/index.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { putText } from "./support.ts";

const COMMITS = `select sum(calls)::int as calls from pg_stat_statements
  where query like 'call %.commit(%'`;

test.each(["auto", "force_generic_plan"])(
  "pg_stat_statements counts every commit, if the server's plan_cache_mode is %s",
  async (mode) => {
    await using server = await startPostgres({
      fsync: "off",
      shared_preload_libraries: "pg_stat_statements",
      plan_cache_mode: mode,
    });
    await server.sql("create extension pg_stat_statements");
    await using store = await openStore(server.url);
    for (let n = 0; n < 30; n += 1) await putText(store, `key/${n}`);
    expect(await server.sql(COMMITS)).toEqual([{ calls: 30 }]);
  },
);
