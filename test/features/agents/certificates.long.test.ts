import { expect, test } from "vitest";
import { checkWork } from "../../../src/diagnosis/diagnose.ts";
import { type RpcTlsOptions, rpcTask } from "../../../src/kinds/rpc/index.ts";
import { copiesOf, CERTIFICATES as files, STRANGERS } from "../../support/certificates.ts";
import { HANG_MS } from "../../support/hang.ts";
import { openFleet } from "./support/fleet.ts";

const WAIT = { timeout: HANG_MS } as const;

const ping = { ping: () => "pong" };
const define = (tls: RpcTlsOptions) =>
  rpcTask<void>({ name: "ping", agent: "node-1", method: "ping", tls });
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
  await expect.poll(why).toContain("certificate has expired");
  expect(await codes()).not.toContain("agents-unreachable");
  await own.replace({ cert: files.serverCert, key: files.serverKey });
  expect(await handle.result(WAIT)).toBe("pong");
  expect(await handle.state()).toMatchObject({ attempt: 1 });
  await expect.poll(codes).not.toContain("certificate-expired");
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
  await fleet.agent({
    methods: ping,
    tls: { ca: files.ca, cert: files.serverCert, key: files.serverKey },
  });
  const handle = await task.delay();
  const why = async () => (await fleet.app.tasks.why(handle.id)).reasons[0]?.text;
  await expect.poll(why).toContain("The worker's certificate has expired");
  await own.replace({ cert: files.clientCert, key: files.clientKey });
  expect(await handle.result(WAIT)).toBe("pong");
});
