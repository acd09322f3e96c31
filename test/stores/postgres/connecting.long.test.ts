/** etask connects the way the application does. */
import { execFileSync } from "node:child_process";
import { chmod, copyFile, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import pg from "pg";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { findPostgres } from "../../../scripts/postgres.mjs";
import { systemClock } from "../../../src/base/time/clock.ts";
import { systemRandom } from "../../../src/base/values/random.ts";
import { startLeaseKeeper } from "../../../src/coordination/lease-keeper.ts";
import { createApp, defineTask, openStore, type StoreConfig } from "../../../src/index.ts";
import { serveAgent } from "../../../src/kinds/rpc/index.ts";
import { postgresStore } from "../../../src/store/postgres/index.ts";
import { testApp } from "../../../src/testing/index.ts";
import { makeSandbox } from "../../features/cli/command.ts";
import { ROOT } from "../../repo/tidy/files.ts";
import { CERTIFICATES, copiesOf, STRANGERS } from "../../support/certificates.ts";
import { HANG_MS } from "../../support/hang.ts";
import { handOver, type PostgresServer } from "../../support/postgres-server.ts";
import { SETUPS } from "./setups.ts";
import { noteWatch, putText } from "./support.ts";

const LONG_WAIT = { timeout: HANG_MS };
const ROTATE = "alter role shop password 'renewed'";

const withoutPassword = (url: string) => url.replace(":secret", "");

async function write(given: string | StoreConfig): Promise<number> {
  await using store = await openStore(given);
  return await putText(store, "a");
}

/** A lease whose thread has the only connection of this process. */
async function keepLease(given: string | StoreConfig, server: PostgresServer) {
  await using store = await openStore(given);
  const keeper = await startLeaseKeeper(store, { clock: systemClock, random: systemRandom });
  // Renewed much more often than needed, so that no load lets it expire.
  keeper.keep({ ...(await store.grant(60_000)), ttlMs: 600 }, 0);
  await expect.poll(() => keeper.lastAnsweredAt(), LONG_WAIT).toBeGreaterThan(0);
  return {
    [Symbol.asyncDispose]: () => keeper.stop(),
    /** Runs `sql`, ends all connections, and blocks this thread until the lease is renewed. */
    reconnectsWhileBlocked(sql = "select"): boolean {
      const cut =
        "select pg_terminate_backend(pid, 9000) from pg_stat_activity where usename = 'shop'";
      execFileSync(findPostgres("psql").file, ["-X", "-c", sql, "-c", cut, server.url]);
      const cutAt = systemClock.monotonic();
      while (
        keeper.lastAnsweredAt() < cutAt &&
        systemClock.monotonic() < cutAt + LONG_WAIT.timeout
      ) {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10);
      }
      return keeper.lastAnsweredAt() >= cutAt;
    },
  };
}

/** Admits the role `shop` only with TLS, and by `method`. */
async function requireTls(server: PostgresServer, method: string): Promise<void> {
  const { serverCert, serverKey, ca } = CERTIFICATES;
  const files = { "server.crt": serverCert, "server.key": serverKey, "ca.crt": ca };
  for (const [name, from] of Object.entries(files)) {
    await copyFile(from, join(server.data, name));
    await chmod(join(server.data, name), 0o600);
    await handOver(join(server.data, name));
  }
  const access = `host all admin 127.0.0.1/32 trust\nhostssl all shop 127.0.0.1/32 ${method}\n`;
  await writeFile(join(server.data, "pg_hba.conf"), access);
  await server.crash();
  await server.start({ ssl: "on", ssl_ca_file: "ca.crt" });
}

function appModule(url: string): string {
  const built = (path: string) => pathToFileURL(join(ROOT, "dist", path));
  return `
    import { createApp, defineTask } from "${built("index.js")}";
    import { postgresStore } from "${built("store/postgres/index.js")}";
    export const inner = defineTask({ name: "inner", run: () => "from the inner task" });
    export const outer = defineTask({
      name: "outer",
      isolate: "process",
      run: async () => (await inner.delay()).result(),
    });
    const store = postgresStore({ connectionString: "${url}", password: async () => "secret" });
    export const app = createApp({ store, tasks: [inner, outer] });`;
}

describe.each(SETUPS)("$name", (setup) => {
  test("the application's parameters and options all open the default store", async () => {
    await using db = await setup.start();
    const stores = [
      `${db.url}?schema=public&pgbouncer=true&connection_limit=1&supa=base-pooler.x`,
      `${db.url}?statement_timeout=1&query_timeout=1&lock_timeout=1&binary=true`,
      `${db.url}?options=-c%20statement_timeout%3D1`,
      `${db.url.replace("shop:secret@", "")}?user=shop&password=secret`,
      postgresStore({ connectionString: db.url, statement_timeout: 1, query_timeout: 1, max: 1 }),
    ];
    for (const store of stores) await write(store);
    await using store = await openStore(db.url);
    expect(await store.get("a")).toMatchObject({ version: stores.length });
  });

  test("listen wins over host and port", async () => {
    await using db = await setup.start();
    // Another server, because a pooler would pass LISTEN on to this one.
    await using other = await setup.start();
    const listen = `127.0.0.1:${other.server.port}`;
    const query = `host=127.0.0.1&port=${new URL(db.url).port}&listen=${listen}`;
    await using store = await openStore(`postgres://shop:secret@/shop?${query}`);
    noteWatch(store, await putText(store, "a"));
    const listeners = () => other.server.sql("select from pg_stat_activity where usename = 'shop'");
    await expect.poll(listeners, LONG_WAIT).toHaveLength(1);
  });

  test("commands, workers and isolated handlers use the configuration of --app", async () => {
    await using db = await setup.start();
    await using sandbox = await makeSandbox();
    await writeFile(join(sandbox.directory, "app.mjs"), appModule(withoutPassword(db.url)));
    const etask = (...args: string[]) => sandbox.etaskWith({}, ...args, "--app", "app.mjs");
    sandbox.start("worker", "--app", "app.mjs", "--concurrency", "2");
    expect((await etask("enqueue", "outer", "--wait")).stdout).toContain("from the inner task");
    expect((await etask("tasks", "list")).stdout).toContain("outer");
    const { stdout } = await etask("doctor");
    expect(stdout).toContain(`PostgreSQL ${setup.version}`);
    expect(stdout).not.toContain("secret");
  });

  test("an agent takes a configuration, and a failed password function is tried again", async () => {
    await using db = await setup.start();
    const password = vi.fn(async () => "secret");
    password.mockRejectedValueOnce(new Error("authentication failed"));
    const store = postgresStore({ connectionString: withoutPassword(db.url), password });
    const methods = { ping: () => 1 };
    await using _agent = await serveAgent({ store, name: "one", address: "127.0.0.1:0", methods });
    await using app = await createApp({ store, logger: false });
    expect((await app.agents.list()).items).toMatchObject([{ name: "one" }]);
    const wrong = postgresStore({ connectionString: withoutPassword(db.url), password: () => "x" });
    await expect(createApp({ store: wrong })).rejects.toMatchObject({ code: "STORE_DENIED" });
  });
});

describe.each(SETUPS.filter(({ isPooled }) => !isPooled))("$name", (setup) => {
  test("a test app keeps a configured app away from its database", async () => {
    await using db = await setup.start();
    const task = defineTask({ name: "guarded", run: () => 1 });
    const real = createApp({ store: postgresStore({ connectionString: db.url }), tasks: [task] });
    await using _test = await testApp({ tasks: [task] });
    expect((await real).store.url).toBeUndefined();
    expect(await db.server.sql("select from pg_namespace where nspname = 'etask'", "shop")).toEqual(
      [],
    );
  });

  test("the lease thread sees a renewed PGPASSWORD", async () => {
    await using db = await setup.start();
    onTestFinished(() => void vi.unstubAllEnvs());
    vi.stubEnv("PGPASSWORD", "secret");
    await using lease = await keepLease(withoutPassword(db.url), db.server);
    vi.stubEnv("PGPASSWORD", "renewed");
    expect(lease.reconnectsWhileBlocked(ROTATE)).toBe(true);
  });

  test("the lease thread has the result of the password function ahead of need", async () => {
    await using db = await setup.start();
    const password = vi.fn(() => "secret");
    const store = postgresStore({ connectionString: withoutPassword(db.url), password });
    await using lease = await keepLease(store, db.server);
    password.mockClear().mockReturnValue("renewed");
    await expect.poll(() => password.mock.calls.length, LONG_WAIT).toBeGreaterThan(0);
    expect(lease.reconnectsWhileBlocked(ROTATE)).toBe(true);
  });

  test("the lease thread gets TLS from an object, from pg.defaults and from files", async () => {
    await using db = await setup.start();
    await requireTls(db.server, "scram-sha-256 clientcert=verify-ca");
    const paths = {
      ca: CERTIFICATES.ca,
      cert: CERTIFICATES.clientCert,
      key: CERTIFICATES.clientKey,
    };
    const [ca, cert, key] = await Promise.all(Object.values(paths).map((path) => readFile(path)));
    const config = {
      connectionString: db.url,
      ssl: { ca, cert, key, checkServerIdentity: () => undefined },
    };
    // The application's own pool hides the key in this object.
    await new pg.Pool(config).end();
    await using ofObject = await keepLease(postgresStore(config), db.server);
    expect(ofObject.reconnectsWhileBlocked()).toBe(true);

    await using copies = await copiesOf(paths);
    const { files } = copies;
    const url = `${db.url}?sslrootcert=${files.ca}&sslcert=${files.cert}&sslkey=${files.key}`;
    await using ofFiles = await keepLease(url, db.server);
    await copies.replace({ cert: STRANGERS.clientCert, key: STRANGERS.clientKey });
    await writeFile(join(db.server.data, "ca.crt"), await readFile(STRANGERS.ca));
    await db.server.sql("select pg_reload_conf()");
    await expect.poll(() => write(url), LONG_WAIT).toBeGreaterThan(0);
    expect(ofFiles.reconnectsWhileBlocked()).toBe(true);

    onTestFinished(() => {
      pg.defaults.ssl = false;
    });
    pg.defaults.ssl = { ca, cert: await readFile(files.cert), key: await readFile(files.key) };
    await using ofDefaults = await keepLease(db.url, db.server);
    expect(ofDefaults.reconnectsWhileBlocked()).toBe(true);
  });

  test("the TLS parameters of Prisma and Neon protect the connection", async () => {
    await using db = await setup.start();
    await requireTls(db.server, "scram-sha-256");
    await expect(write(db.url)).rejects.toThrow("add sslmode=verify-full");
    await expect(write(`${db.url}?sslaccept=strict`)).rejects.toThrow("sslmode=no-verify");
    await write(`${db.url}?sslaccept=strict&sslcert=${CERTIFICATES.ca}`);
    const bound = `${db.url}?sslmode=no-verify&channel_binding=require`;
    await write(bound);
    for (const method of ["password", "trust"]) {
      await requireTls(db.server, method);
      await expect(write(bound)).rejects.toThrow("did not use channel binding");
    }
  });
});
