import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { checkEtcd } from "../../../src/diagnosis/etcd.ts";
import { reportCluster } from "../../../src/store/etcd/cluster-report.ts";
import { openStore } from "../../../src/store/open-store.ts";
import { parseStoreUrl } from "../../../src/store/store-url.ts";
import { diagnose } from "../../support/diagnose.ts";
import { type EtcdServer, startEtcdCluster } from "../../support/etcd-server.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";

/** What the doctor finds when the store URL names one server, without what its version lacks. */
async function findings({ endpoint }: EtcdServer): Promise<string[]> {
  const location = parseStoreUrl(`etcd://127.0.0.1:${endpoint.port}`);
  const found = location.driver === "etcd" ? await checkEtcd(location) : [];
  return found
    .filter(({ advice }) => !advice?.startsWith("Upgrade"))
    .map(({ level, message }) => `${level}: ${message}`)
    .toSorted();
}

test("report: members that cannot be reached are judged by what the others see of them", async () => {
  const flags = ["--advertise-client-urls=http://0.0.0.0:2379"];
  await using cluster = await startEtcdCluster(3, { flags });
  const [named, second, third] = cluster.members as [EtcdServer, EtcdServer, EtcdServer];
  const runs = (name: string) =>
    `ok: the member ${name} (http://0.0.0.0:2379) is connected to the other members; ` +
    "its status is unknown because its address is not one that clients can connect to";
  const gone = (name: string) =>
    `warning: the member ${name} (http://0.0.0.0:2379) is not connected to the other members`;
  const self = expect.stringMatching(/^ok: 127\.0\.0\.1:\d+ runs 3\.5\./);
  await expect.poll(() => findings(named)).toEqual([self, runs("m1"), runs("m2")]);
  await second.kill();
  await expect.poll(() => findings(named)).toEqual([self, runs("m2"), gone("m1")]);
  // Without a majority nothing can be read, and each member still says what it knows.
  await third.kill();
  const alone = expect.stringMatching(/^error: .* has no leader: writes are not possible/);
  await expect.poll(() => findings(named)).toEqual([alone, gone("m1"), gone("m2")]);
});

test("report: all members are asked, but none to which the password would go in plaintext", async () => {
  const behind = { host: "127.0.0.1", port: 0 };
  await using other = await TcpProxy.start(behind);
  // The loopback address in words that do not say so: for etask it is another host's.
  const advertised = `http://[::ffff:127.0.0.1]:${other.endpoint.port}`;
  await using cluster = await startEtcdCluster(2, {
    flags: [`--advertise-client-urls=${advertised}`],
  });
  const [named, second] = cluster.members as [EtcdServer, EtcdServer];
  behind.port = second.endpoint.port;
  const endpoints = [named.endpoint];

  const careful = await reportCluster({ endpoints, username: "root", password: "secret" });
  expect(careful).toMatchObject({
    servers: [{ hasLeader: true }],
    others: [{ name: "m1", connected: true, why: "would receive the password in plaintext" }],
  });
  expect(other.connections).toBe(0);
  const open = await reportCluster({ endpoints });
  expect(open).toMatchObject({ servers: [{ hasLeader: true }, { hasLeader: true }], others: [] });
  expect(other.connections).toBeGreaterThan(0);
});

test("diagnosis: a member that is down is a finding", async () => {
  await using cluster = await startEtcdCluster(3);
  const addresses = cluster.members.map(({ endpoint }) => `127.0.0.1:${endpoint.port}`);
  await using store = await openStore(`etcd://${addresses.join()}/shop`);
  await cluster.members[2]?.kill();
  const found = async () =>
    (await diagnose(store, systemClock)).filter(({ check }) => check === "etcd");
  await expect
    .poll(found)
    .toMatchObject([{ code: "etcd-member-down", key: `silent ${addresses[2]}` }]);
});
