/** Where a shortcut is not available, everything works, and `doctor` says why it is slower. */
import { describe, expect, test } from "vitest";
import { checkPostgres } from "../../../src/diagnosis/postgres.ts";
import { openStore } from "../../../src/index.ts";
import { FUNCTIONS_VERSION } from "../../../src/store/postgres/sql/install.ts";
import type { PostgresLocation } from "../../../src/store/postgres/url.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { parseStoreUrl } from "../../../src/store/store-url.ts";
import { SETUPS } from "./setups.ts";
import { putText } from "./support.ts";
import { countLogReads, follow } from "./watching.ts";

async function information(url: string): Promise<string> {
  const findings = await checkPostgres(parseStoreUrl(url) as PostgresLocation);
  return findings.flatMap(({ level, message }) => (level === "ok" ? [message] : [])).join("\n");
}

describe.each(SETUPS)("$name", (setup) => {
  test("with hidden roles, watches read the log, and doctor works", async () => {
    await using db = await setup.start();
    await db.server.sql("revoke select on pg_roles from public", "shop");
    await using writer = await openStore(db.url, { tend: false });
    await using reader = await openStore(`${db.url}?application_name=reader`);
    const next = follow(reader, prefixRange("ready/"), await putText(writer, "first"));
    using reads = countLogReads();
    for (const key of ["ready/a", "ready/b", "ready/c"]) {
      await putText(writer, key);
      expect(await next()).toEqual([key]);
    }
    expect(reads.take()).toBeGreaterThan(3);
    expect(await information(db.directUrl)).toMatch(/notifications.*may not read pg_roles/);
    expect(await information(db.url)).not.toMatch("tasks may be changed by");
  });

  test("doctor says nothing about the functions of a schema that does not exist", async () => {
    await using db = await setup.start();
    const findings = await checkPostgres(parseStoreUrl(db.directUrl) as PostgresLocation);
    expect(JSON.stringify(findings)).not.toMatch("SQL functions");
  });

  test("doctor mentions a role that only reads, and outdated functions", async () => {
    await using db = await setup.start();
    await using _store = await openStore(db.url);
    expect(await information(db.directUrl)).not.toMatch(/notifications|SQL functions/);
    const older = FUNCTIONS_VERSION - 1;
    await db.server.sql(
      `create role reports; grant pg_read_all_data to reports;
      update pg_proc set prosrc = 'select ${older}' where proname = 'functions_version'`,
      "shop",
    );
    const said = await information(db.directUrl);
    expect(said).toMatch(/notifications.*reports may read etask.entries/);
    expect(said).toMatch(new RegExp(`SQL functions.*version ${older}.*npx etask postgres sql`));
  });
});
