/** Who may run the methods of an agent. */
import { expect, test } from "vitest";
import { resolveAgentOptions } from "../../../src/kinds/rpc/agent-options.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { CERTIFICATES } from "../../support/certificates.ts";
import { openCluster } from "../fleets/cluster.ts";
import { RawCaller, secretOf } from "./support/raw-call.ts";

const work = rpcTask({ name: "work", agent: "a", method: "work" });

test("a call that no task has asked for runs only with the agent's secret", async () => {
  await using cluster = await openCluster([work]);
  const { app } = cluster;
  const { agent } = await cluster.startAgent("a");
  await cluster.startWorker();
  const [{ id: worker = "" } = {}] = (await app.workers.list()).items;
  const secret = await secretOf(app.store, agent);
  const running = await work.delay();
  await cluster.begun(1);
  using caller = new RawCaller(agent, "");
  const strangers = [
    {},
    { secret: "0".repeat(secret.length) },
    { secret: "é".repeat(secret.length) },
    { worker: "nobody", revision: 1 },
    { worker, revision: 0 },
    { worker, revision: 1 },
    { task: running.id, fence: 2 ** 40 },
  ];
  for (const [index, request] of strangers.entries()) {
    const { ended } = caller.call({ method: "work", task: `t${index}`, ...request });
    expect([request, await ended]).toEqual([request, "AGENT_BUSY"]);
  }
  expect(cluster.works.map(({ call }) => call.signal.aborted)).toEqual([false]);
  caller.call({ method: "work", secret });
  await cluster.begun(2);
});

test("a caller with the secret of a former run learns that the agent has restarted", async () => {
  await using cluster = await openCluster([work]);
  const { agent: former } = await cluster.startAgent("a");
  const secret = await secretOf(cluster.app.store, former);
  await former.stop();
  const { agent } = await cluster.startAgent("a");
  using caller = new RawCaller(agent, secret);
  const { incarnation } = former;
  expect(await caller.call({ method: "work", incarnation }).ended).toBe("AGENT_RESTARTED");
  expect(await caller.call({ method: "work" }).ended).toBe("AGENT_BUSY");
});

test("beyond loopback, a certificate alone is not enough", () => {
  const { ca, serverCert: cert, serverKey: key } = CERTIFICATES;
  const given = { store: "memory:", name: "a", methods: { work: () => {} } };
  const resolve = (more: object) => () =>
    resolveAgentOptions({ ...given, address: "10.0.0.7:4600", ...more });
  expect(resolve({ tls: { cert, key } })).toThrow(/set tls with ca, .* or set insecure: true/);
  expect(resolve({ tls: { cert, key, ca } })).not.toThrow();
  expect(resolve({ tls: { cert, key }, insecure: true })).not.toThrow();
  expect(resolve({ tls: { cert, key }, address: "127.0.0.1:0" })).not.toThrow();
});
