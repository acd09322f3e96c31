import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { Events } from "../../../src/base/events/event-payloads.ts";
import { type EtcdOptions, type EtcdStore, openEtcdStore } from "../../../src/store/etcd/index.ts";
import { keyRange, prefixRange } from "../../../src/store/range.ts";
import { copiesOf, STRANGERS } from "../../support/certificates.ts";
import { optionsOf, putPart } from "../../support/etcd-driver.ts";
import { type EtcdServer, startEtcd } from "../../support/etcd-server.ts";
import { ETCD_LINES } from "../../support/extent.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";

/** A server that does not understand is asked for so long; one that refuses says so at once. */
const UNHEARD_MS = 2_000;
const DENIED = { code: "STORE_DENIED", applied: "no" };

/** Opens a store that must not open, and returns the error's message. */
async function refusal(options: EtcdOptions): Promise<string> {
  try {
    await using _store = await openEtcdStore(options);
  } catch (error) {
    expect(error).toMatchObject(DENIED);
    return (error as Error).message;
  }
  return expect.unreachable("the store opened");
}

describe.each(ETCD_LINES)("TLS on etcd %s", (line) => {
  let plain: EtcdServer;
  let secure: EtcdServer;
  let mutual: EtcdServer;

  beforeAll(async () => {
    [plain, secure, mutual] = await Promise.all([
      startEtcd({ line }),
      startEtcd({ line, tls: true }),
      startEtcd({ line, clientCertAuth: true }),
    ]);
  });

  afterAll(async () => {
    await Promise.all([plain.stop(), secure.stop(), mutual.stop()]);
  });

  // The first one here: Node warns once in a process.
  test("a server that is called by its IP address is not sent that as a name", async () => {
    const warnings: (string | undefined)[] = [];
    const note = ({ code }: NodeJS.ErrnoException) => warnings.push(code);
    process.on("warning", note);
    await using store = await openEtcdStore(optionsOf(secure.url));
    expect(secure.url).toContain("127.0.0.1");
    expect(await store.get("tls/none")).toBeUndefined();
    process.off("warning", note);
    expect(warnings).not.toContain("DEP0123");
  });

  test.each(["secure", "mutual"] as const)("everything works over TLS: %s", async (kind) => {
    const server = kind === "secure" ? secure : mutual;
    await using store = await openEtcdStore(optionsOf(server.url));
    const [written] = await store.commit([putPart("tls/a")]);
    const { id } = await store.grant(LONG_LEASE_MS);
    await store.keepAlive(id);
    const after = (written?.revision ?? 0) - 1;
    const watch = store.watch(prefixRange("tls/"), { after })[Symbol.asyncIterator]();
    expect((await watch.next()).value.events).toHaveLength(1);
    await store.revoke(id);
  });

  test("plaintext to a TLS server is told to use etcds", async () => {
    const message = await refusal({ endpoints: [secure.endpoint], operationMs: UNHEARD_MS });
    expect(message).toMatch(/requires TLS: use an etcds:\/\/ URL/);
  });

  test("TLS to a plaintext server is told to use etcd", async () => {
    const message = await refusal({
      ...{ endpoints: [plain.endpoint], tls: {} },
      operationMs: UNHEARD_MS,
    });
    expect(message).toMatch(/does not use TLS: use an etcd:\/\/ URL/);
  });

  test("a server whose authority is not trusted is refused", async () => {
    const { endpoint } = secure;
    expect(await refusal({ endpoints: [endpoint], tls: {} })).toMatch(/set ca= in the URL/);
    const { ca } = STRANGERS;
    expect(await refusal({ endpoints: [endpoint], tls: { ca } })).toMatch(/set ca=/);
  });

  test("a server whose certificate is for another name is refused", async () => {
    const tls = { ca: secure.certificates?.ca, serverName: "etcd.example" };
    expect(await refusal({ endpoints: [secure.endpoint], tls })).toMatch(
      /for a different host name/,
    );
  });

  test("a certificate name can be given where the address has another", async () => {
    const tls = { ca: secure.certificates?.ca, serverName: "localhost" };
    await using store = await openEtcdStore({ endpoints: [secure.endpoint], tls });
    expect(await store.get("tls/none")).toBeUndefined();
  });

  test("a missing client certificate is named as such", async () => {
    const tls = { ca: mutual.certificates?.ca };
    const message = await refusal({ endpoints: [mutual.endpoint], tls });
    expect(message).toMatch(
      /requires a trusted client certificate|does not trust the client certificate/,
    );
  });

  test("a client certificate of another authority is refused", async () => {
    const { clientCert: cert, clientKey: key } = STRANGERS;
    const tls = { ca: mutual.certificates?.ca, cert, key };
    const message = await refusal({ endpoints: [mutual.endpoint], tls });
    expect(message).toMatch(/client certificate/);
  });
});

test("a password goes in plaintext to no member of another host, whatever the cluster says", async () => {
  const behind = { host: "127.0.0.1", port: 0 };
  await using other = await TcpProxy.start(behind);
  // The loopback address in words that do not say so: for etask it is another host's.
  const advertised = `http://[::ffff:127.0.0.1]:${other.endpoint.port}`;
  await using server = await startEtcd({ flags: [`--advertise-client-urls=${advertised}`] });
  behind.port = server.endpoint.port;
  const { endpoint } = server;
  // An etcd without users ignores the password, and shows its members to everybody.
  await using careful = await openEtcdStore({
    endpoints: [endpoint],
    username: "root",
    password: "secret",
  });
  await using open = await openEtcdStore({ endpoints: [endpoint] });
  await expect.poll(async () => (await open.status()).length).toBe(2);
  const connections = other.connections;
  expect(await careful.status()).toHaveLength(1);
  expect(other.connections).toBe(connections);
});

describe.each(ETCD_LINES)("users on etcd %s", (line) => {
  let server: EtcdServer;
  let store: EtcdStore;

  beforeAll(async () => {
    server = await startEtcd({ line, auth: true });
    store = await openEtcdStore(optionsOf(server.url));
    await server.ctl("role", "add", "part");
    await server.ctl("role", "grant-permission", "part", "--prefix", "readwrite", "mine/");
    await server.ctl("user", "add", "part:of-it");
    await server.ctl("user", "grant-role", "part", "part");
  });

  afterAll(async () => {
    await store.close();
    await server.stop();
  });

  test("a wrong password, an unknown user and no user are refused with what to do", async () => {
    const { endpoint } = server;
    const wrong = { endpoints: [endpoint], username: "root", password: "guess" };
    expect(await refusal(wrong)).toMatch(/check the user name and password/);
    expect(await refusal({ ...wrong, username: "nobody" })).toMatch(
      /check the user name and password/,
    );
    expect(await refusal({ endpoints: [endpoint] })).toMatch(
      /requires authentication: add USER:PASSWORD@/,
    );
  });

  test("a user works within its permissions and is refused beyond them", async () => {
    const { endpoint } = server;
    const user = { username: "part", password: "of-it" };
    await using part = await openEtcdStore({ endpoints: [endpoint], ...user });
    const [written] = await part.commit([putPart("mine/a")]);
    expect((await part.range(prefixRange("mine/"))).entries).toHaveLength(1);
    await expect(part.get("other")).rejects.toMatchObject(DENIED);
    const together = await Promise.allSettled([part.get("mine/a"), part.get("other")]);
    expect(together).toMatchObject([{ value: { key: "mine/a" } }, { reason: DENIED }]);
    await expect(part.commit([putPart("other")])).rejects.toMatchObject(DENIED);
    const after = written?.revision ?? 0;
    const denied = part.watch(prefixRange("other/"), { after })[Symbol.asyncIterator]();
    const allowed = part.watch(prefixRange("mine/"), { after })[Symbol.asyncIterator]();
    await expect(denied.next()).rejects.toMatchObject(DENIED);
    const next = allowed.next();
    await part.commit([putPart("mine/b")]);
    expect((await next).value.events[0].key).toBe("mine/b");
  });

  test("tokens lost in a restart are renewed by calls, leases and watches alike", async () => {
    const [written] = await store.commit([putPart("token/a")]);
    const { id } = await store.grant(60_000);
    await store.keepAlive(id);
    const watches = Array.from({ length: 5 }, () =>
      store.watch(prefixRange("token/"), { after: written?.revision ?? 0 })[Symbol.asyncIterator](),
    );
    const next = watches.map((watch) => watch.next());
    await server.restart();
    const commits = Array.from({ length: 10 }, (_, n) =>
      store.get(`token/${n}`).then(() => store.commit([putPart(`token/new/${n}`)])),
    );
    expect((await Promise.all(commits)).flat().every(({ applied }) => applied)).toBe(true);
    await store.keepAlive(id);
    for (const each of await Promise.all(next)) {
      expect(each.value.events[0].key).toMatch(/^token\/new\//);
    }
    await Promise.all(watches.map((watch) => watch.return?.()));
  });

  test("tokens that are lost again and again are renewed until they last", async () => {
    const [written] = await store.commit([putPart("again/a")]);
    const { id } = await store.grant(60_000);
    const watching = (async () => {
      const after = written?.revision ?? 0;
      for await (const { events } of store.watch(prefixRange("again/"), { after })) {
        if (events.some(({ key }) => key === "again/end")) return;
      }
    })();
    let losing = true;
    const callers = Array.from({ length: 6 }, async (_, n) => {
      while (losing) {
        await store.get(`again/${n}`);
        await store.commit([putPart(`again/${n}`)]);
        await store.keepAlive(id);
      }
    });
    for (let times = 0; times < 12; times += 1) {
      await server.ctl("auth", "disable");
      await server.ctl("auth", "enable");
    }
    losing = false;
    await Promise.all(callers);
    await store.commit([putPart("again/end")]);
    await watching;
  });

  test("a user who is gone is refused once the token is gone", async () => {
    await server.ctl("user", "add", "brief:first");
    await server.ctl("user", "grant-role", "brief", "root");
    const { endpoint } = server;
    await using brief = await openEtcdStore({
      endpoints: [endpoint],
      username: "brief",
      password: "first",
    });
    const watch = brief.watch(keyRange("brief"), { after: 0 })[Symbol.asyncIterator]();
    const next = expect(watch.next()).rejects.toMatchObject(DENIED);
    await brief.get("brief");
    await server.ctl("user", "delete", "brief");
    await server.restart();
    await expect(brief.get("brief")).rejects.toMatchObject(DENIED);
    await next;
  });
});

test("a user in the URL of an etcd without users is no error but a published hazard", async () => {
  const hazards: Events["etask:store:hazard"][] = [];
  const note = (event: unknown) => void hazards.push(event as Events["etask:store:hazard"]);
  await using server = await startEtcd();
  subscribe("etask:store:hazard", note);
  const user = { username: "root", password: "secret" };
  await using store = await openEtcdStore({ endpoints: [server.endpoint], ...user });
  unsubscribe("etask:store:hazard", note);
  expect((await store.commit([putPart("open")]))[0]?.applied).toBe(true);
  expect(hazards.map(({ hazard }) => hazard)).toContainEqual(
    expect.stringContaining("authentication is disabled"),
  );
  expect(JSON.stringify(hazards)).not.toContain("secret");
});

test("options that cannot work are refused before anything is sent", async () => {
  await using server = await startEtcd({ tls: true });
  const endpoints = [{ host: "etcd.example", port: 2379 }];
  const invalid: [EtcdOptions, RegExp][] = [
    [{ endpoints: [] }, /endpoints/],
    [{ endpoints: [{ host: "h", port: 0 }] }, /port/],
    [{ endpoints, username: "u", password: "p" }, /plaintext to etcd\.example/],
    [{ endpoints, username: "u" }, /together/],
    [{ endpoints, tls: { cert: "x" } }, /together/],
    [{ endpoints, tls: { ca: "/no/such/file" } }, /tls\.ca cannot be read/],
    [{ endpoints, tryMs: 1 }, /tryMs/],
  ];
  for (const [options, message] of invalid) {
    await expect(openEtcdStore(options)).rejects.toMatchObject({
      code: "INVALID_OPTIONS",
      message: expect.stringMatching(message),
    });
  }
  const { serverCert, clientKey } = server.certificates ?? expect.unreachable();
  const mixed = { endpoints, tls: { cert: serverCert, key: clientKey } };
  await expect(openEtcdStore(mixed)).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
  const garbage = join(serverCert, "..", "garbage.pem");
  const broken = { endpoints, tls: { cert: garbage, key: clientKey } };
  await expect(openEtcdStore(broken)).rejects.toMatchObject({ code: "INVALID_OPTIONS" });
});

test("a server with TLS that is stopped is said to be stopped, not to speak no gRPC", async () => {
  await using server = await startEtcd({ tls: true });
  await using store = await openEtcdStore({ ...optionsOf(server.url), discover: false });
  const reasons = new Set<string>();
  const note = (event: unknown) =>
    reasons.add((event as Events["etask:store:reconnecting"]).reason);
  subscribe("etask:store:reconnecting", note);
  const watch = store.watch(prefixRange("stopped/"), { after: 1 })[Symbol.asyncIterator]();
  const change = watch.next();
  const [written] = await store.commit([putPart("stopped/a")]);
  expect((await change).value.revision).toBe(written?.revision);
  const next = watch.next();
  process.kill(server.pid, "SIGTERM");
  await expect.poll(() => [...reasons].join()).toMatch(/ECONNREFUSED/);
  unsubscribe("etask:store:reconnecting", note);
  expect([...reasons].join()).not.toMatch(/no gRPC/);
  await watch.return?.();
  await next;
});

test("certificates that are renewed in their files are shown at the next connection", async () => {
  await using server = await startEtcd({ clientCertAuth: true });
  const own = server.certificates ?? expect.unreachable();
  await using folder = await copiesOf({ cert: own.clientCert, key: own.clientKey, ca: own.ca });
  const { files } = folder;
  await using store = await openEtcdStore({
    endpoints: [server.endpoint],
    tls: files,
    operationMs: 1_000,
  });
  const attempt = () =>
    store.commit([putPart("renewed")]).then(
      ([result]) => String(result?.applied),
      (error: Error) => error.message,
    );
  expect(await attempt()).toBe("true");
  await folder.replace({ cert: own.expiredCert, key: own.expiredKey });
  // The connection that there is goes on, until the server ends it.
  expect(await attempt()).toBe("true");
  await server.restart();
  await expect
    .poll(attempt)
    .toMatch(/client certificate has expired: renew the cert= and key= files/);
  // While only half of them is there, nothing changes.
  await folder.replace({ cert: own.clientCert });
  expect(await attempt()).toMatch(/has expired/);
  await folder.replace({ key: own.clientKey });
  await expect.poll(attempt).toBe("true");
});
