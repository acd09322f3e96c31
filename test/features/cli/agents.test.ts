import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { rpcTask, serveAgent } from "../../../src/kinds/rpc/index.ts";
import { openStore } from "../../../src/store/open-store.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { jsonLines, makeSandbox } from "./command.ts";
import { withinAt } from "./within.ts";

const wipe = rpcTask({ name: "wipe", agent: "node-1", method: "wipe" });

test("agents: without any, a remark says so", async () => {
  await using sandbox = await makeSandbox();
  const ended = await sandbox.etask("agents", "list");
  expect(ended).toMatchObject({
    code: 0,
    stdout: "",
    stderr: expect.stringMatching(/\nNo live agents\.$/),
  });
});

test("agent: beyond loopback, a certificate without --tls-ca is refused", async () => {
  const flags = "--name a --method m=true --host 10.0.0.7 --tls-cert a.pem --tls-key a.key";
  const { code, stderr } = await withinAt("memory:", "agent", ...flags.split(" "));
  expect([code, stderr]).toEqual([2, expect.stringMatching(/--tls-ca, or\s+--insecure/)]);
});

test("agents: list shows who serves what where, and what it runs", async () => {
  await using sandbox = await makeSandbox();
  await using store = await openStore(sandbox.store);
  const methods = { "disk.wipe": () => 1, "disk.format": () => 1 };
  await using agent = await serveAgent({
    store,
    leaseTtl: LONG_LEASE_MS,
    name: "node-1",
    labels: { zone: "a" },
    methods,
  });
  const text = await sandbox.etask("agents", "list");
  expect(text).toMatchObject({ code: 0, stderr: "" });
  const [titles = "", row = ""] = text.stdout.split("\n");
  expect(titles.split(/ +/)).toEqual([
    "NAME",
    "ADDRESS",
    "LABELS",
    "VERSION",
    "METHODS",
    "RUNNING",
    "SINCE",
    "STATE",
  ]);
  expect(row).toMatch(/^node-1 +127\.0\.0\.1:\d+ +zone=a +\d\S+ +disk\.wipe,disk\.format +0 +\d/);
  const json = await sandbox.etask("agents", "list", "--json");
  expect(jsonLines(json.stdout)).toMatchObject([
    {
      name: "node-1",
      incarnation: agent.incarnation,
      address: agent.address,
      running: 0,
      leaving: false,
    },
  ]);
});

test("agents: a node that is off is listed by its label, drained, resumed and forgotten", async () => {
  await using sandbox = await makeSandbox();
  await using store = await openStore(sandbox.store);
  const options = { store, name: "node-1", labels: { zone: "a" }, methods: { check: () => 1 } };
  await (await serveAgent(options)).stop();
  const agents = (...args: string[]) => sandbox.etask("agents", ...args);
  expect((await agents("list")).stderr).toContain("Offline: node-1");
  expect((await agents("drain", "node-1", "--wait", "1s")).stdout).toContain("is drained");
  expect((await agents("list", "--label", "zone=a")).stdout).toMatch(/node-1 .* off, drained/);
  expect((await agents("list", "--label", "zone=b")).stderr).toBe("No matching nodes.");
  expect((await agents("list", "--label", "zone")).stderr).toContain("--label must be name=value");
  expect((await agents("resume", "node-2")).stderr).toContain("No agent named node-2");
  const resumed = await agents("resume", "node-1", "--json");
  expect(jsonLines(resumed.stdout)).toEqual([{ name: "node-1", changed: true }]);
  await using app = await createApp({ store, tasks: [wipe], beat: false, logger: false });
  await app.tasks.enqueue("wipe", undefined, { id: "w" });
  expect((await agents("get", "node-1")).stdout).toMatch(/waiting +w \(wipe\): in queue default/);
  expect((await sandbox.etask("tasks", "list", "--agent", "node-1")).stdout).toContain("wipe");
  expect((await agents("forget", "node-1")).stdout).toContain("Cancelled 1 task: w");
  expect((await agents("list", "--all")).stderr).toBe("No matching nodes.");
});
