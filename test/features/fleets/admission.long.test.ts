/** What happens to a call while its agent waits for the store, and has not accepted it yet. */
import { afterEach, expect, test, vi } from "vitest";
import { systemClock } from "../../../src/base/time/clock.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { ServedCall } from "../../../src/kinds/rpc/served-call.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { createWrongClock } from "../../support/wrong-clock.ts";
import { openCluster, until, WAIT } from "./cluster.ts";

/** The requests to the store by which an agent reads its line, and records a call. */
const STAGES = [
  { stage: "reads its line", request: "range", key: "call/node" },
  { stage: "writes the record", request: "commit", key: '"witness":"accepted/node' },
] as const;

afterEach(() => void vi.restoreAllMocks());

async function openNode() {
  const format = rpcTask<void>({
    name: "format",
    agent: "node",
    method: "work",
    atMostOnce: true,
    whileDrained: true,
    limit: { running: 1 },
  });
  const clock = createWrongClock(systemClock);
  const cluster = await openCluster([format], { clock });
  const worker = await cluster.startWorker();
  const { agent, store } = await cluster.startAgent("node", { callsMax: 1, clock });
  return { ...cluster, clock, format, worker, agent, store };
}

/** A cluster whose agent gets no answer at a stage until `resume`. */
async function openStalled({ request, key }: (typeof STAGES)[number]) {
  const cluster = await openNode();
  const { worker, agent, store } = cluster;
  const resumed = Promise.withResolvers<void>();
  const send = store[request].bind(store) as (...args: unknown[]) => Promise<never>;
  let isHeld = false;
  vi.spyOn(store, request).mockImplementation(async (...args: unknown[]) => {
    if (agent.running > 0 && JSON.stringify(args).includes(key)) {
      isHeld = true;
      await resumed.promise;
    }
    return send(...args);
  });
  const held = () => until(() => isHeld);
  const changeWorker = async () => {
    await held();
    const takeOver = vi.spyOn(ServedCall.prototype, "takeOver");
    await worker.stop();
    await cluster.startWorker();
    await until(() => takeOver.mock.calls.length > 0);
  };
  return { ...cluster, held, changeWorker, resume: resumed.resolve };
}

test.each(STAGES)("a task that expires while its agent $stage does not begin", async (stage) => {
  await using cluster = await openStalled(stage);
  const handle = await cluster.format.delay(undefined, { expiresIn: "20s" });
  await cluster.changeWorker();
  cluster.clock.skewMs = 20_000;
  cluster.resume();
  await until(async () => cluster.works.length > 0 || (await handle.state()).finishedAt);
  expect(cluster.works).toHaveLength(0);
  expect(await handle.state()).toMatchObject({ state: "expired" });
  expect(await cluster.keys("accepted/")).toEqual([]);
});

test.each(STAGES.flatMap((stage) => [false, true].map((drained) => ({ ...stage, drained }))))(
  "a call that is taken over while its agent $stage begins once (drained: $drained)",
  async (stage) => {
    await using cluster = await openStalled(stage);
    if (stage.drained) await cluster.app.agents.drain("node");
    const handle = await cluster.format.delay();
    await cluster.changeWorker();
    cluster.resume();
    (await cluster.begun(1)).end.resolve("done");
    expect(await handle.result(WAIT)).toBe("done");
    expect(cluster.works).toHaveLength(1);
    expect(await cluster.keys("accepted/")).toEqual([]);
  },
);

/** A cluster with a task whose record the store has refused, and refuses until `resume`. */
async function openRefusing() {
  const cluster = await openNode();
  const { store, format } = cluster;
  const refused = Promise.withResolvers<void>();
  store.trouble = (parts) => {
    if (!parts[0]?.witness?.startsWith("accepted/")) return undefined;
    refused.resolve();
    return { at: "before", error: new StoreUnavailableError("The store is away.", "no") };
  };
  const handle = await format.delay(undefined, { expiresIn: "20s" });
  await refused.promise;
  const resume = () => {
    store.trouble = undefined;
  };
  return { ...cluster, handle, resume };
}

test("a task expires while its agent cannot reach the store", async () => {
  await using cluster = await openRefusing();
  cluster.clock.skewMs = 20_000;
  cluster.resume();
  expect((await cluster.handle.settle(WAIT)).state).toBe("expired");
  expect(cluster.works).toHaveLength(0);
});

test("an agent that stops while it cannot reach the store leaves the task to its successor", async () => {
  await using cluster = await openRefusing();
  const abort = vi.spyOn(ServedCall.prototype, "abort");
  const stopped = cluster.agent.stop();
  await until(() => abort.mock.calls.length > 0);
  cluster.resume();
  await stopped;
  await cluster.startAgent("node", { methods: { work: () => "done" } });
  expect(await cluster.handle.result(WAIT)).toBe("done");
  expect(cluster.works).toHaveLength(0);
});

test("a call that is recorded too late for its stopping agent has not begun, and expires", async () => {
  await using cluster = await openStalled(STAGES[1]);
  const handle = await cluster.format.delay(undefined, { expiresIn: "20s" });
  await cluster.held();
  const abort = vi.spyOn(ServedCall.prototype, "abort");
  const stopped = cluster.agent.stop();
  await until(() => abort.mock.calls.length > 0);
  cluster.resume();
  await stopped;
  await until(async () => !["running", "pending"].includes((await handle.state()).state));
  expect((await handle.state()).state).toBe("scheduled");
  cluster.clock.skewMs = 20_000;
  await cluster.startAgent("node", { clock: cluster.clock });
  expect((await handle.settle(WAIT)).state).toBe("expired");
  expect(cluster.works).toHaveLength(0);
});
