import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { readFailingNodes } from "../../../src/broker/nodes/faults.ts";
import { rpcTask, serveAgent } from "../../../src/kinds/rpc/index.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { until } from "../fleets/cluster.ts";
import { jsonLines, makeSandbox } from "./command.ts";

test("agents: list marks the node on which attempts fail", async () => {
  await using sandbox = await makeSandbox();
  const trim = rpcTask<string>({ name: "trim", method: "trim", agent: (node) => node });
  await using app = await createApp({ store: sandbox.store, tasks: [trim], logger: false });
  const serve = (name: string, method: () => unknown) =>
    serveAgent({ store: app.store, leaseTtl: LONG_LEASE_MS, name, methods: { trim: method } });
  await using _good = await serve("good", () => null);
  await using _bad = await serve("bad", () => Promise.reject(new Error("no disk")));
  await app.createWorker().start();
  for (let n = 0; n < 20; n += 1) await (await trim.delay(n % 2 ? "good" : "bad")).settle();
  await until(async () => (await readFailingNodes(app.store)).size > 0);

  const { stdout, stderr } = await sandbox.etask("agents", "list");
  expect(stdout).toMatch(/^bad .* open, failing\ngood .* open$/m);
  expect(stderr).toContain("On bad, 10 of 10 recent attempts of trim failed.");
  expect((await sandbox.etask("agents", "get", "bad")).stdout).toMatch(/^state +open, failing$/m);
  const json = await sandbox.etask("agents", "list", "--json");
  expect(jsonLines(json.stdout)[0]).toMatchObject({ failing: { name: "trim", failed: 10 } });
});
