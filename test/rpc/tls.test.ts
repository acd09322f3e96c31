import { expect, test } from "vitest";
import { InvalidOptionsError } from "../../src/base/errors.ts";
import { checkWork } from "../../src/diagnosis/diagnose.ts";
import { listAgents, type RpcTlsOptions, rpcTask, serveAgent } from "../../src/tasks/rpc/index.ts";
import { copiesOf, CERTIFICATES as files, STRANGERS } from "../support/certificates.ts";
import { openFleet, openMemory } from "./support/fleet.ts";

const WAIT = { timeout: "20s" } as const;

const ping = { ping: () => "pong" };
const define = (tls: RpcTlsOptions | undefined) =>
  rpcTask<void>({ name: "ping", agent: "node-1", method: "ping", ...(tls && { tls }) });
const mutual = () => ({
  tls: { ca: files.ca, cert: files.serverCert, key: files.serverKey },
});

test("tls: with certificates on both sides calls go through", async () => {
  const tls = { ca: files.ca, cert: files.clientCert, key: files.clientKey };
  const task = define(tls);
  await using fleet = await openFleet([task]);
  await fleet.agent({ methods: ping, ...mutual() });
  expect(await (await task.delay()).result(WAIT)).toBe("pong");
  expect(await listAgents(fleet.store, { tls })).toMatchObject([{ tls: true, running: 0 }]);
  expect(await listAgents(fleet.store)).toMatchObject([{ running: undefined }]);
});

test.each<[string, () => RpcTlsOptions | undefined]>([
  ["without TLS", () => undefined],
  ["without a certificate of its own", () => ({ ca: files.ca })],
  ["that does not trust the agent's authority", () => ({})],
  [
    "that expects another name",
    () => ({
      ca: files.ca,
      cert: files.clientCert,
      key: files.clientKey,
      serverName: "node-2.example",
    }),
  ],
])("tls: a caller %s is denied, and says so", async (_who, tls) => {
  const task = define(tls());
  await using fleet = await openFleet([task]);
  await fleet.agent({ methods: ping, ...mutual() });
  const end = await (await task.delay()).settle(WAIT);
  expect(end).toMatchObject({ state: "failed", error: { code: "RPC_DENIED" } });
});

test("tls: an agent that other hosts can reach needs it, or must say that it does not", async () => {
  await using opened = await openMemory();
  const options = { store: opened.store, name: "node-1", methods: ping, advertise: "127.0.0.1" };
  const open = serveAgent({ ...options, address: "0.0.0.0:0" });
  await expect(open).rejects.toThrow(InvalidOptionsError);
  await expect(open).rejects.toThrow(/set tls, or set insecure: true/);
  await using agent = await serveAgent({ ...options, address: "0.0.0.0:0", insecure: true });
  expect(agent.address).toMatch(/^127\.0\.0\.1:\d+$/);
});

test("tls: agent and callers use certificates that are renewed in their files", async () => {
  const before = { cert: STRANGERS.serverCert, key: STRANGERS.serverKey, ca: STRANGERS.ca };
  const after = { cert: files.serverCert, key: files.serverKey, ca: files.ca };
  await using agents = await copiesOf(before);
  await using callers = await copiesOf(before);
  const task = define(callers.files);
  await using fleet = await openFleet([task]);
  await fleet.agent({ methods: ping, tls: agents.files });
  expect(await (await task.delay()).result(WAIT)).toBe("pong");
  await callers.replace(after);
  // The connection is a new one, and the agent is still as it was.
  await expect.poll(async () => (await (await task.delay()).settle(WAIT)).state).toBe("failed");
  await agents.replace(after);
  await expect.poll(async () => (await (await task.delay()).settle(WAIT)).state).toBe("succeeded");
});

const EXPIRED = { cert: files.expiredCert, key: files.expiredKey };

test("tls: tasks wait for a node whose certificate has expired, and doctor says why", async () => {
  await using own = await copiesOf(EXPIRED);
  const task = define({ ca: files.ca });
  await using fleet = await openFleet([task]);
  await fleet.agent({ methods: ping, tls: own.files });
  const codes = async () => (await checkWork(fleet.store, Date.now)).map(({ code }) => code);
  expect(await codes()).toContain("certificate-expired");
  const handle = await task.delay();
  const why = async () => (await fleet.app.tasks.why(handle.id)).reasons[0]?.text;
  await expect.poll(why, { timeout: 20_000 }).toContain("certificate has expired");
  expect(await codes()).not.toContain("agents-unreachable");
  await own.replace({ cert: files.serverCert, key: files.serverKey });
  expect(await handle.result(WAIT)).toBe("pong");
  expect(await handle.state()).toMatchObject({ attempt: 1 });
  await expect.poll(codes, { timeout: 20_000 }).not.toContain("certificate-expired");
});

test.each([
  ["has expired", EXPIRED],
  ["is not trusted", { cert: STRANGERS.serverCert, key: STRANGERS.serverKey }],
  ["is missing", undefined],
])("tls: tasks with labels go past a node whose certificate %s", async (_, tls) => {
  const route = { agent: { labels: {} }, method: "ping", tls: { ca: files.ca } };
  const task = rpcTask<number>({ name: "ping", ...route });
  await using fleet = await openFleet([task]);
  await fleet.agent({ name: "bad", methods: ping, ...(tls && { tls }) });
  await fleet.agent({ methods: ping, tls: { cert: files.serverCert, key: files.serverKey } });
  const handles = await task.delayMany(Array.from({ length: 25 }, (_, n) => n));
  const results = await Promise.all(handles.map((handle) => handle.result(WAIT)));
  expect(new Set(results)).toEqual(new Set(["pong"]));
});

test("tls: tasks wait for a worker whose own certificate has expired, and why says so", async () => {
  await using own = await copiesOf(EXPIRED);
  const task = define({ ca: files.ca, ...own.files });
  await using fleet = await openFleet([task]);
  await fleet.agent({ methods: ping, ...mutual() });
  const handle = await task.delay();
  const why = async () => (await fleet.app.tasks.why(handle.id)).reasons[0]?.text;
  await expect.poll(why, { timeout: 20_000 }).toContain("The worker's certificate has expired");
  await own.replace({ cert: files.clientCert, key: files.clientKey });
  expect(await handle.result(WAIT)).toBe("pong");
});
