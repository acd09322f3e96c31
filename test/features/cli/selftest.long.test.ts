import { expect, test } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { systemRandom } from "../../../src/base/values/random.ts";
import { selftest } from "../../../src/cli/selftest.ts";
import type { Finding } from "../../../src/diagnosis/finding.ts";
import { storeCases } from "../../../src/store/conformance/index.ts";
import { openStore } from "../../../src/store/open-store.ts";
import { put } from "../../../src/store/part.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { ETCD_LINES } from "../../support/extent.ts";
import { changed, wrongStores } from "../../support/wrong-stores.ts";
import { jsonLines, makeSandbox, type Sandbox } from "./command.ts";

const SHARED = Object.values(storeCases).filter(({ alone }) => !alone).length;

/** The keys of the whole store, also outside of its namespace. */
async function keysIn(store: Store): Promise<string[]> {
  return (await store.range(prefixRange(""))).entries.map(({ key }) => key);
}

test.each(ETCD_LINES)(
  "selftest: etcd %s passes while others write to it, and keeps no key of it",
  async (line) => {
    await using server = await startEtcd({ line });
    await using sandbox = await makeSandbox(`${server.url}/shop`);
    const busy = new AbortController();
    const writing = sandbox.within(async ({ store }) => {
      for (let iteration = 0; !busy.signal.aborted; iteration += 1) {
        await store.commit([
          { guards: [], writes: [put("others", Buffer.from(String(iteration)))] },
        ]);
        await systemClock.sleep(20);
      }
      return keysIn(store);
    });
    const { code, stdout, stderr } = await sandbox.etask("doctor", "--selftest", "--json");
    busy.abort();
    expect(await writing).toEqual(["beat/history", "meta", "others"]);
    const findings = jsonLines(stdout);
    expect(findings.filter(({ level }) => level !== "ok")).toEqual([]);
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    expect(findings.at(-1)?.message).toBe(`all ${SHARED} cases passed; test data removed`);
    expect(await server.ctl("get", "--prefix", "", "--keys-only")).toBe(
      "shop/beat/history\n\nshop/meta\n\nshop/others\n\n",
    );
  },
);

test("selftest: an embedded store passes, by its URL", async () => {
  await using sandbox = await makeSandbox();
  const { code, stdout } = await sandbox.etaskWith(
    { env: { ETASK_STORE: "memory:" } },
    ...["doctor", "--selftest", sandbox.store],
  );
  expect(code).toBe(0);
  expect(stdout).toMatch(/^ok {7}lease {6}expiry deletes its keys, and only those/m);
  expect(stdout).toMatch(new RegExp(`^ok {7}selftest {3}all ${SHARED} cases passed`, "m"));
  await using store = await openStore(sandbox.store);
  expect(await keysIn(store)).toEqual([]);
});

test("selftest: interrupted half-way it removes what it wrote, and does not say that all is well", async () => {
  await using sandbox = await makeSandbox();
  const running = sandbox.start("doctor", "--selftest", "--json");
  await running.line("stdout", (line) => line.includes('"check":"watch"'));
  running.signal("SIGINT");
  const { code, stdout } = await running.ended;
  expect(code).toBe(1);
  expect(jsonLines(stdout).at(-1)).toMatchObject({
    ...{ level: "warning", check: "selftest" },
    message: expect.stringMatching(/^stopped after \d+ of \d+ cases/),
  });
  await using store = await openStore(sandbox.store);
  expect(await keysIn(store)).toEqual([]);
});

test("selftest: what a killed one left is removed by the next one", async () => {
  await using sandbox = await makeSandbox();
  await using store = await openStore(sandbox.store);
  const lease = await store.grant(60_000);
  const living = "selftest/00000000000000ff";
  const writes = [
    `${living}/1/a`,
    "selftest/0000000000000001/7/a",
    "selftest/fffffffffffffff0/1/b",
  ];
  await store.commit([
    { guards: [], writes: [put(living, new Uint8Array(), lease.id)] },
    { guards: [], writes: writes.map((key) => put(key, new Uint8Array())) },
  ]);
  await firstFindings(sandbox, 1);
  expect(await keysIn(store)).toEqual([living, `${living}/1/a`]);
});

/** Runs it in this process, and ends it after so many findings. */
async function firstFindings(sandbox: Sandbox, count: number, wrap = (store: Store) => store) {
  const stop = new AbortController();
  const findings: Finding[] = [];
  let opened = 0;
  const tried = selftest({
    ...{ clock: systemClock, random: systemRandom, signal: stop.signal },
    open: async () => {
      const store = await openStore(sandbox.store, { inline: true });
      opened += 1;
      // The first one is that which cleans up.
      return opened === 1 ? store : wrap(store);
    },
  });
  for await (const finding of tried) {
    findings.push(finding);
    if (findings.length === count) stop.abort();
  }
  return findings;
}

test("selftest: a store that is wrong is told by the case that it fails", async () => {
  await using sandbox = await makeSandbox();
  const wrong = wrongStores["takes every absent guard for true"] ?? (() => ({}));
  const findings = await firstFindings(sandbox, 5, (store) => changed(store, wrong));
  expect(findings.find(({ level }) => level === "error")).toMatchObject({
    check: "guard",
    message: expect.stringMatching(/^"absent" does not hold for a new key: Expected values/),
  });
  expect(findings.at(-1)).toMatchObject({ level: "error", check: "selftest" });
  await using store = await openStore(sandbox.store);
  expect(await keysIn(store)).toEqual([]);
});

test("selftest: a store that cannot be reached, named or kept is refused", async () => {
  await using sandbox = await makeSandbox();
  const away = await sandbox.etask("doctor", "--selftest", "etcd://127.0.0.1:1", "--json");
  expect(away.code).toBe(3);
  expect(jsonLines(away.stdout)).toMatchObject([{ level: "error", check: "store" }]);
  for (const url of ["memory:", "mysql://x"]) {
    expect((await sandbox.etask("doctor", "--selftest", url)).code).toBe(2);
  }
});

test("selftest: a store that is nearly full is left alone", async () => {
  await using sandbox = await makeSandbox();
  await sandbox.within(({ store }) =>
    store.commit([{ guards: [], writes: [put("beat/admission", Buffer.from("{}"))] }]),
  );
  const { code, stdout } = await sandbox.etask("doctor", "--selftest", "--json");
  expect(code).toBe(1);
  expect(jsonLines(stdout)).toMatchObject([{ level: "error", check: "space" }]);
});
