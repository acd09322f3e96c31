/** The secret in an agent's record is shown nowhere. */
import { inspect } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import type { Events } from "../../../src/base/events/event-payloads.ts";
import { LOG_LINES } from "../../../src/base/events/event-texts.ts";
import { listen } from "../../../src/base/events/events.ts";
import { createDashboard } from "../../../src/dashboard/index.ts";
import { VIEWS } from "../../../src/dashboard/views/views.ts";
import { type AgentCall, rpcTask, serveAgent } from "../../../src/kinds/rpc/index.ts";
import { createMetrics } from "../../../src/metrics/index.ts";
import { openStore } from "../../../src/store/open-store.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { PREFIX } from "../../../src/task/keys/families.ts";
import { LONG_LEASE_MS } from "../../support/leases.ts";
import { makeSandbox } from "../cli/command.ts";
import { withinAt } from "../cli/within.ts";
import { withNarrowRole } from "../fleets/virtual-fleet.ts";
import { secretOf } from "./support/raw-call.ts";

const COMMANDS = ["agents list", "agents get node-7", "tasks get t1", "tasks why t1", "doctor"];
const OPERATIONS = {
  "agents.nodes": {},
  "agents.get": { name: "node-7" },
  "tasks.get": { id: "t1" },
  "tasks.why": { id: "t1" },
};

test("no view, command, event, error or other record shows an agent's secret", async () => {
  const shown: unknown[] = [];
  for (const name of Object.keys(LOG_LINES)) {
    onTestFinished(listen(name as keyof Events, (event) => shown.push(event)));
  }
  await using sandbox = await makeSandbox();
  const work = rpcTask({ name: "work", agent: "node-7", method: "work" });
  await using app = await createApp({ store: sandbox.store, tasks: [work], logger: false });
  using metrics = createMetrics(app);
  const [begun, ended] = [Promise.withResolvers<AgentCall>(), Promise.withResolvers<void>()];
  const serve = (_input: unknown, call: AgentCall) => {
    begun.resolve(call);
    return ended.promise;
  };
  // Only a call that is not recorded carries the secret.
  await using store = withNarrowRole(await openStore(sandbox.store));
  const options = { store, name: "node-7", methods: { work: serve }, leaseTtl: LONG_LEASE_MS };
  await using agent = await serveAgent({ ...options, drain: 0 });
  const secret = await secretOf(store, agent);
  await app.createWorker({ drain: 0 }).start();
  const handle = await work.delay(undefined, { id: "t1" });
  shown.push(agent, await begun.promise, await serveAgent(options).catch((error) => error));
  // The task names the agent of such a call only with its next progress.
  await expect.poll(async () => (await app.tasks.get("t1"))?.agent).toBe("node-7");
  shown.push(await app.agents.list(), await app.agents.nodes(), await app.agents.get("node-7"));
  shown.push(await metrics.text());

  for (const command of COMMANDS) {
    const words = command.split(" ");
    const text = await withinAt(sandbox.store, ...words);
    expect(text.stdout, command).not.toBe("");
    shown.push(text, await withinAt(sandbox.store, ...words, "--json"));
  }

  const dashboard = createDashboard(app, { authorize: () => "all" });
  const ask = async (path: string, init?: RequestInit) => {
    const answer = await dashboard.fetch(new Request(`http://localhost/api/${path}`, init));
    return answer.text();
  };
  for (const view of Object.keys(VIEWS)) shown.push(await ask(`${view}?id=t1&name=node-7`));
  expect(await ask("node?name=node-7")).toContain(agent.incarnation);
  for (const [name, body] of Object.entries(OPERATIONS)) {
    const headers = { "content-type": "application/json" };
    const answer = await ask(name, { method: "POST", headers, body: JSON.stringify(body) });
    expect(answer, name).toContain("node-7");
    shown.push(answer);
  }

  ended.reject(new Error("The disk is broken."));
  shown.push(await handle.settle(), await app.tasks.log("t1"));
  const whole = { depth: null, maxArrayLength: null, maxStringLength: null, getters: true };
  expect(inspect(shown, whole)).not.toContain(secret);
  const holders: string[] = [];
  for (const prefix of Object.values(PREFIX)) {
    const { entries } = await store.range(prefixRange(prefix));
    for (const { key, value } of entries)
      if (Buffer.from(value).includes(secret)) holders.push(key);
  }
  expect(holders).toEqual(["agent/node-7"]);
});
