/** Requests are found by key, and handles know their tasks, also beside earlier releases. */
import { beforeAll, expect, test, vi } from "vitest";
import * as current from "../../../src/index.ts";
import { Statements } from "../../../src/store/postgres/statements.ts";
import { connect } from "../../stores/postgres/support.ts";
import { HANG_MS } from "../../support/hang.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { PREVIOUS_RELEASE } from "../../support/releases.ts";
import { loadRelease } from "./load-release.ts";

const server = postgresForFile();
const SOON = { timeout: HANG_MS };
const KEYS = [
  "plain",
  '{"a":"\\"}\\',
  'Grüße, "Welt"\n\u0001\\n',
  `${"https://example.com/".repeat(20)}\t"ü\\`,
];

let creator: typeof current;
let old: typeof current;
beforeAll(async () => {
  creator = await loadRelease("0.5.0");
  old = await loadRelease(PREVIOUS_RELEASE);
});

/** An app of this release, in a schema that an app of 0.5.0 has created. */
async function open() {
  const store = newStoreIn(server().url);
  const schema = /schema=(\w+)/.exec(store)?.[1];
  const oldest = await creator.createApp({ store, logger: false });
  const app = await current.createApp({ store, logger: false });
  const tx = await connect(store);
  const sql = (text: string, ...values: unknown[]) =>
    tx.query(text.replaceAll("etask.", `${schema}.`), values);
  const committed = async <T>(act: () => Promise<T>) => {
    await tx.query("BEGIN");
    return act().finally(() => tx.query("COMMIT"));
  };
  const close = async () => void (await Promise.all([tx.end(), app.close(), oldest.close()]));
  return { store, app, oldest, tx, sql, committed, [Symbol.asyncDispose]: close };
}

test("each form of a key is found, as a row and as an entry, while requests keep coming", async () => {
  await using shop = await open();
  const { app, oldest, tx } = shop;
  await shop.sql("select etask.enqueue('other')");
  await shop.sql(
    `select etask.leave_request('damaged', '"options": {"unique": "\\377\\\\'::bytea)`,
  );
  const input = { name: "x", options: { unique: "y" }, claim: { key: "z" } };
  const forms = [
    (key: string) => ({ unique: key }),
    (key: string) => ({ unique: { key }, limit: { key: "l", running: 1 } }),
    (key: string) => ({ throttle: { key, per: "1h" }, headers: { unique: "h", name: "n" } }),
    (key: string) => ({ debounce: { key, wait: "1h" } }),
  ];
  let count = 0;
  for (const options of KEYS.flatMap((key) => forms.map((form) => form(key) as object))) {
    for (const by of ["SQL", "0.5.0"]) {
      count += 1;
      const name = `job${count}`;
      if (by === "SQL") await shop.sql("select etask.enqueue($1, $2, $3)", name, input, options);
      else await shop.committed(() => oldest.tasks.enqueue(name, input, { ...options, tx }));
      if (count % 3 === 0) await app.store.inbox?.requests?.takeIn();
      const { created } = await app.tasks.enqueue(name, "direct", options);
      expect({ by, options, created }).toEqual({ by, options, created: false });
    }
  }
});

test("a request is found although its transaction began before the last search", async () => {
  await using shop = await open();
  await shop.sql("select etask.enqueue('other')");
  await shop.committed(async () => {
    await shop.sql(`select etask.enqueue('job', '1', '{"unique": "slow"}')`);
    await shop.app.tasks.enqueue("job", 2, { unique: "quick" });
  });
  expect((await shop.app.tasks.enqueue("job", 3, { unique: "slow" })).created).toBe(false);
});

test("calls for other keys scan no backlog, and calls with a request share their scans", async () => {
  await using shop = await open();
  const { tasks } = shop.app;
  await shop.sql(`select count(etask.enqueue('job', to_jsonb(n), jsonb_build_object('unique',
    case when n > 2100 then n::text else 'hot' end))) from generate_series(1, 2150) n`);
  using row = vi.spyOn(Statements.prototype, "row");
  const scans = () => row.mock.calls.filter(([{ text }]) => text.includes("?| subjects")).length;
  const others = Array.from({ length: 500 }, (_, n) => ({ input: n, unique: `other-${n}` }));
  expect(await tasks.enqueueMany("job", others)).toHaveLength(500);
  await tasks.enqueue("another", 1, { unique: "hot" });
  expect(scans()).toBe(0);
  const keys = Array.from({ length: 50 }, (_, n) => `${2101 + n}`);
  const joined = await Promise.all(keys.map((unique) => tasks.enqueue("job", 0, { unique })));
  expect(joined.filter(({ created }) => created)).toEqual([]);
  expect(scans()).toBeLessThan(2 * keys.length);

  const search = (text: string) =>
    shop.app.store.inbox?.requests?.search({ ids: [], names: ["job"], texts: [text] });
  await shop.sql(`select etask.enqueue('job', '1', '{"unique": "last"}')`);
  const [hot, last] = await Promise.all([search("hot"), search("last")]);
  expect([hot?.length, hot?.isCut, last?.length, last?.isCut]).toEqual([2_000, true, 1, false]);
});

const WORKERS = [PREVIOUS_RELEASE, "this release"];

test.each(WORKERS)("a handle knows a task that %s has completed", async (who) => {
  await using shop = await open();
  const { app, tx } = shop;
  const release = who === PREVIOUS_RELEASE ? old : current;
  const mail = release.defineTask({
    name: "mail",
    tags: (tenant: string) => [`tenant:${tenant}`],
    limit: { key: (tenant: string) => tenant, running: 1 },
    expiresIn: "1h",
    run: (tenant: string) => `sent to ${tenant}`,
  });
  // A call after one with a key leaves a request too.
  const calls = [
    {},
    { id: "a", tags: ["x"] },
    { id: "a", tags: ["x"] },
    { unique: "k" },
    { id: "b" },
  ];
  const own = await shop.committed(async () => {
    const handles: current.TaskHandle[] = [];
    for (const each of calls)
      handles.push(await app.tasks.enqueue("mail", "acme", { ...each, tx }));
    return handles;
  });
  // Another tenant gets the id while the transaction is open.
  await using working = await release.createApp({
    store: shop.store,
    tasks: [mail],
    logger: false,
  });
  const foreign = await shop.committed(async () => {
    const handle = await app.tasks.enqueue("mail", "acme", { id: "c", unique: "c", tx });
    await mail.delay("other", { id: "c" });
    return handle;
  });
  await working.createWorker().start();
  for (const handle of own) {
    await app.tasks.handle(handle.id).result(SOON);
    expect(await handle.result()).toBe("sent to acme");
  }
  await expect(foreign.result(SOON)).rejects.toMatchObject({ code: "TAG_MISMATCH" });
});
