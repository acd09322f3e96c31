/** The proxies of Supabase and Neon, which give their own failures the code XX000. */
import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { systemRandom } from "../../../src/base/values/random.ts";
import { openStore } from "../../../src/index.ts";
import { type SqlRequest, Statements } from "../../../src/store/postgres/statements.ts";
import type { PostgresLocation } from "../../../src/store/postgres/url.ts";
import { parseStoreUrl } from "../../../src/store/store-url.ts";
import { HANG_MS } from "../../support/hang.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { RefusingProxy } from "../../support/refusing-proxy.ts";
import { connect, putText } from "./support.ts";

const FULL = "(EMAXCONNSESSION) max clients reached in session mode";
const WAKING = "Couldn't connect to compute node";
const DISCONNECTED = "(EDBHANDLEREXITED) connection to database closed";
const ONE: SqlRequest = { text: "select 1", columns: ["text"], budgetMs: HANG_MS };
const server = postgresForFile();

function statementsAt(url: string): Statements & AsyncDisposable {
  const runtime = { clock: systemClock, random: systemRandom };
  const location = parseStoreUrl(url) as PostgresLocation;
  const statements = new Statements(location, { min: 1, max: 7 }, runtime);
  return Object.assign(statements, { [Symbol.asyncDispose]: () => statements.close() });
}

test.each([FULL, WAKING])("a call waits for an open connection after: %s", async (words) => {
  await using proxy = await RefusingProxy.start(server());
  await using statements = statementsAt(proxy.url);
  await using holder = await connect(server().url);
  await holder.query("select pg_advisory_lock(1)");
  await statements.rows(ONE);
  proxy.refusalOf = () => words;
  const blocked = statements.rows({ ...ONE, text: "select 1 from pg_advisory_xact_lock(1)" });
  const answers = Promise.all([blocked, statements.rows({ ...ONE, isOnce: true })]);
  await Promise.race([proxy.refused(), answers]);
  await holder.query("select pg_advisory_unlock(1)");
  expect(await answers).toEqual([[["1"]], [["1"]]]);
});

test("a call waits for its slow login, if that holds the last free slot", async () => {
  await using proxy = await RefusingProxy.start(server());
  Object.assign(proxy, { holdsFirst: true, refusalOf: () => FULL });
  await using statements = statementsAt(proxy.url);
  expect(await statements.rows({ ...ONE, isOnce: true })).toEqual([["1"]]);
});

test("a start waits for a database that is waking", async () => {
  await using proxy = await RefusingProxy.start(server());
  proxy.refusalOf = () => (proxy.logins <= 3 ? WAKING : undefined);
  await using store = await openStore(newStoreIn(proxy.url));
  expect(await putText(store, "key")).toBeGreaterThan(0);
});

test.each([
  ["password authentication failed for user 'admin'", "STORE_DENIED"],
  ["Tenant or user not found", "STORE_DENIED"],
  ["(ENOTFOUND) tenant/user admin.abc not found", "STORE_DENIED"],
  ["(ENOIDENTIFIER) no tenant identifier provided", "STORE_DENIED"],
  ['database "shop" does not exist', "STORE_REFUSED"],
])("a start fails at its first login after: %s", async (words, code) => {
  await using proxy = await RefusingProxy.start(server());
  proxy.refusalOf = () => words;
  const message = expect.stringContaining(words);
  await expect(openStore(proxy.url)).rejects.toMatchObject({ code, message });
  expect(proxy.logins).toBe(1);
});

test.each([
  ["each login is refused", Number.POSITIVE_INFINITY],
  ["the last login gets no answer", 2],
])("a start reports the proxy's words when its time is over and %s", async (_, silentFrom) => {
  await using proxy = await RefusingProxy.start(server());
  proxy.refusalOf = () => FULL;
  proxy.silentFrom = silentFrom;
  await expect(openStore(`${proxy.url}?connect_timeout=2`)).rejects.toMatchObject({
    code: "STORE_UNAVAILABLE",
    message: expect.stringMatching(/has no free connection: .*max clients reached/),
  });
});

test("a connection that the proxy ends is lost: a read is repeated, and a commit is not", async () => {
  await using proxy = await RefusingProxy.start(server());
  await using statements = statementsAt(proxy.url);
  await statements.rows(ONE);
  proxy.failsNextWith = DISCONNECTED;
  await expect(statements.rows({ ...ONE, purpose: "write", isCommit: true })).rejects.toMatchObject(
    {
      applied: "unknown",
      message: expect.stringContaining(DISCONNECTED),
    },
  );
  await using reader = statementsAt(proxy.url);
  await reader.rows(ONE);
  proxy.failsNextWith = DISCONNECTED;
  expect(await reader.rows(ONE)).toEqual([["1"]]);
});

test("a statement with an internal error of PostgreSQL is not repeated", async () => {
  await using proxy = await RefusingProxy.start(server());
  await using statements = statementsAt(proxy.url);
  await server().sql("create sequence tries");
  const text = `do $$ begin
    raise internal_error using message = 'damaged at try ' || nextval('tries');
  end $$`;
  await expect(statements.rows({ text, columns: [] })).rejects.toThrow("damaged at try 1.");
});
