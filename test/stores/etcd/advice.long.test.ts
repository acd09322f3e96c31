/** Carries out the advice about etcd's members; see `test/features/advice/`. */
import { expect, test } from "vitest";
import { freePort } from "../../../scripts/etcd.mjs";
import type { AdvisedStep } from "../../../src/broker/why/advised-step.ts";
import { OPERATING_STEPS } from "../../../src/broker/why/operating-steps.ts";
import { checkEtcd } from "../../../src/diagnosis/etcd.ts";
import { openStore } from "../../../src/store/open-store.ts";
import { put } from "../../../src/store/part.ts";
import { parseStoreUrl } from "../../../src/store/store-url.ts";
import { type EtcdServer, startEtcd, startEtcdCluster } from "../../support/etcd-server.ts";
import { HANG_MS } from "../../support/hang.ts";

const SOON = { timeout: HANG_MS, interval: 100 };
const MIB = 1024 ** 2;

async function findingsWith({ url }: EtcdServer, { hint }: AdvisedStep) {
  const location = parseStoreUrl(url);
  const found = location.driver === "etcd" ? await checkEtcd(location) : [];
  expect(found).not.toEqual([]);
  return found.filter((finding) => finding.hint === `${hint}.`);
}

/** Waits for a step, does `act`, runs the step's command if it has one, and waits for its end. */
async function follow(server: EtcdServer, step: AdvisedStep, act?: () => Promise<void>) {
  await expect.poll(() => findingsWith(server, step), SOON).not.toEqual([]);
  const [finding] = await findingsWith(server, step);
  await act?.();
  // The test's own client names the endpoint already.
  const args = finding?.command?.replace(/ --endpoints.*/, "").split(" ");
  if (args) await server.ctl(...args.slice(1));
  await expect.poll(() => findingsWith(server, step), SOON).toEqual([]);
}

test("advice: members that are down, or have never started", async () => {
  await using cluster = await startEtcdCluster(3, { flags: ["--strict-reconfig-check=false"] });
  const [first, second, third] = cluster.members as [EtcdServer, EtcdServer, EtcdServer];
  await first.ctl("put", "kept", "value");
  await Promise.all([second.kill(), third.kill()]);
  await follow(first, OPERATING_STEPS.restoreMajority(), () => second.restart());
  await follow(first, OPERATING_STEPS.restoreMember(), () => third.restart());
  await first.ctl("member", "add", "m3", `--peer-urls=http://127.0.0.1:${await freePort()}`);
  await follow(first, OPERATING_STEPS.removeMember());
  expect(await third.ctl("get", "kept")).toContain("value");
});

test("advice: a release line that is no longer maintained", async () => {
  await using server = await startEtcd({ line: "3.4" });
  await server.ctl("put", "kept", "value");
  const step = OPERATING_STEPS.upgradeEtcd("a maintained release of etcd 3.5 or later");
  await follow(server, step, () => server.restart("3.5"));
  expect(await server.ctl("get", "kept")).toContain("value");
});

test("advice: a file that nears its quota, and then reaches it", async () => {
  const options = { quotaBytes: 8 * MIB };
  await using server = await startEtcd(options);
  await using store = await openStore(server.url);
  await server.ctl("put", "kept", "value");
  const write = () =>
    store.commit([{ guards: [], writes: [put("filler", Buffer.alloc(MIB / 4))] }]);
  const fillUntil = async (step: AdvisedStep) => {
    while ((await findingsWith(server, step)).length === 0) await write().catch(() => {});
  };
  const raiseQuota = (mebibytes: number) => () => {
    options.quotaBytes = mebibytes * MIB;
    return server.restart();
  };
  await fillUntil(OPERATING_STEPS.raiseQuota());
  await follow(server, OPERATING_STEPS.raiseQuota(), raiseQuota(12));
  await fillUntil(OPERATING_STEPS.disarmAlarm());
  await follow(server, OPERATING_STEPS.disarmAlarm(), raiseQuota(14));
  const { header } = JSON.parse(await server.ctl("put", "last", "1", "--write-out=json"));
  await server.ctl("compact", "--physical", String(header.revision));
  await server.ctl("put", "last", "2");
  await follow(server, OPERATING_STEPS.defragment());
  expect(await server.ctl("get", "kept")).toContain("value");
});
