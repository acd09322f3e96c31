import { expect, test } from "vitest";
import { InvalidOptionsError } from "../../../src/base/errors.ts";
import { forAlerts, nodeOf } from "../../../src/diagnosis/gist.ts";
import { type RpcTlsOptions, rpcTask, serveAgent } from "../../../src/kinds/rpc/index.ts";
import { listAgents } from "../../../src/kinds/rpc/list-agents.ts";
import { copiesOf, CERTIFICATES as files, STRANGERS } from "../../support/certificates.ts";
import { HANG_MS } from "../../support/hang.ts";
import { openFleet, openMemory } from "./support/fleet.ts";

const WAIT = { timeout: HANG_MS } as const;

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
  const handle = await task.delay();
  const end = await handle.settle(WAIT);
  expect(end).toMatchObject({ state: "failed", error: { code: "RPC_DENIED" } });
  const alerted = forAlerts(await handle.state());
  expect(nodeOf(alerted)).toBe("node-1");
  expect(alerted.error?.message).toMatch(/TLS|certificate/);
});

test("tls: an agent that other hosts can reach needs it, or must say that it does not", async () => {
  await using opened = await openMemory();
  const options = { store: opened.store, name: "node-1", methods: ping, advertise: "127.0.0.1" };
  const open = serveAgent({ ...options, address: "0.0.0.0:0" });
  await expect(open).rejects.toThrow(InvalidOptionsError);
  await expect(open).rejects.toThrow(/set tls with ca, .* or set insecure: true/);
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
