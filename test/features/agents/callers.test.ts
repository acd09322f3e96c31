/** Who may run the methods of an agent. */
import { expect, test } from "vitest";
import { resolveAgentOptions } from "../../../src/kinds/rpc/agent-options.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { CERTIFICATES } from "../../support/certificates.ts";
import { createWorld } from "../../support/world.ts";
import { openCluster } from "../fleets/cluster.ts";
import { createFleet, withNarrowRole } from "../fleets/virtual-fleet.ts";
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

test("an unrecorded call waits while its worker sends no secret, and uses no attempt", async () => {
  await using world = createWorld();
  await using fleet = createFleet(world);
  const { app } = await fleet.startWorker([work]);
  app.createBeat().start();
  await fleet.startAgent("a", withNarrowRole(world.storage.open()));
  const handlers = fleet.servers.get("a:4600");
  if (!handlers) throw new Error("The agent does not listen.");
  let calls = 0;
  fleet.servers.set("a:4600", {
    ...handlers,
    call: (stream) => {
      calls += 1;
      handlers.call(Object.assign(stream, { request: { ...stream.request, secret: "" } }));
    },
  });
  await world.drive(work.delay(undefined, { atMostOnce: true }));
  await world.drive(world.clock.sleep(300_000));
  expect(fleet.works).toEqual([]);
  expect(calls).toBeLessThan(30);
  fleet.servers.set("a:4600", handlers);
  await world.drive(world.clock.sleep(35_000));
  expect(fleet.works.map(({ call }) => call.attempt)).toEqual([1]);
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
