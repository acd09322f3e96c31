// Races of agents and their calls. contributing/guards.md explains these tests.
import { describe, expect, test } from "vitest";
import { type AgentCall, type AgentOptions, rpcTask } from "../../../src/kinds/rpc/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import type { Store } from "../../../src/store/store.ts";
import { StoreDeniedError, StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { withFacts } from "../../../src/task/failure-facts.ts";
import { acceptanceKey, restartKey } from "../../../src/task/keys/call-keys.ts";
import { PREFIX } from "../../../src/task/keys/families.ts";
import { agentKey, taskKey } from "../../../src/task/keys/keyspace.ts";
import { nodeKey, unreachableKey } from "../../../src/task/keys/node-keys.ts";
import type { TaskView } from "../../../src/task/read/view.ts";
import { isFinal } from "../../../src/task/records/state.ts";
import { deleting, type PartMatcher, putting, writing } from "../../support/commit-holds.ts";
import { revokeLeaseOf } from "../../support/leases.ts";
import { restorable } from "../../support/restorable.ts";
import { dropSessions } from "../../support/sessions.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";
import { createFleet } from "../fleets/virtual-fleet.ts";

// Each test is about task `t`, whose input names its node, usually `a`.
const ACCEPTANCE = acceptanceKey("a", "t");
const RESTART = restartKey("a", "t");
const BY_LABELS = { agent: { labels: {} } };
const DONE = { state: "succeeded", result: "done" };
const waiting = putting(PREFIX.call);

type TaskOptions = Partial<Parameters<typeof rpcTask<string>>[0]>;
type Scene = Awaited<ReturnType<typeof open>>;

function defineFormat(options: TaskOptions) {
  const format = rpcTask<string>({
    name: "format",
    method: "work",
    agent: (node) => node,
    retry: { attempts: 1 },
    ...options,
  });
  // The input `a+b` calls both nodes at once.
  return format.derive({
    run: async (base, nodes, ctx) => {
      const [first] = await Promise.all(nodes.split("+").map((node) => base(node, ctx)));
      return first;
    },
  });
}

/** An operator, and a worker with the Beat. Agents have a method that ignores its signal. */
async function open(options: TaskOptions = {}, { isRestorable = false } = {}) {
  const world = createWorld();
  const fleet = createFleet(world);
  const backup = restorable(world);
  const connect = (store: Store) =>
    new TroubledStore(isRestorable ? backup.decorate(store) : store);
  const format = defineFormat(options);
  const operator = await world.app([], { beat: false });
  const startWorker = async () => {
    const stores: TroubledStore[] = [];
    const { app } = await fleet.startWorker([format], (inner) => {
      stores.push(connect(inner));
      return stores[0] as Store;
    });
    return { app, store: stores[0] as TroubledStore };
  };
  const worker = await startWorker();
  const get = async () => (await world.drive(operator.tasks.get("t"))) as TaskView;
  return {
    ...fleet,
    world,
    backup,
    connect,
    operator,
    worker,
    startWorker,
    fleet,
    get,
    enqueue: (node = "a", id = "t") =>
      world.drive(worker.app.tasks.enqueue("format", node, { id })),
    nodesThatRan: () => fleet.works.map(({ node }) => node),
    /** The task at its end, or after 30 s. */
    ended: async () => {
      const by = world.clock.now() + 30_000;
      await world.until(async () => isFinal((await get()).state) || world.clock.now() > by);
      return get();
    },
    untilGone: (key: string) => world.until(() => !world.storage.get(key)),
    [Symbol.asyncDispose]: async () => {
      for (const { end } of fleet.works) end.resolve(undefined);
      await fleet[Symbol.asyncDispose]();
      await world[Symbol.asyncDispose]();
    },
  };
}

/** Starts an agent. With `mayRecord: false`, its role does not let it record calls. */
async function startNode(
  { world, fleet, connect }: Scene,
  name = "a",
  { mayRecord = true, ...options }: Partial<AgentOptions> & { mayRecord?: boolean } = {},
) {
  const store = connect(world.store);
  const fail = (matches: PartMatcher, error: StoreDeniedError | StoreUnavailableError) => {
    store.trouble = (parts) => (parts.some(matches) ? { at: "before", error } : undefined);
  };
  if (!mayRecord) fail(writing(PREFIX.accepted), new StoreDeniedError("Permission denied."));
  const work = (input: unknown, call: AgentCall) => {
    const end = Promise.withResolvers<unknown>();
    fleet.works.push({ node: name, input, call, end });
    return end.promise;
  };
  const agent = await fleet.startAgent(name, store, { methods: { work }, ...options });
  const address = agent.address;
  const handlers = fleet.servers.get(address);
  const revoke = () => world.drive(revokeLeaseOf(world.store, agentKey(name)));
  const unplug = () => void fleet.servers.delete(address);
  return {
    store,
    stop: () => world.drive(agent.stop()),
    /** Workers cannot connect any more. */
    unplug,
    plugIn: () => void (handlers && fleet.servers.set(address, handlers)),
    /** Its lease ends, and it cannot register until `store.trouble` is cleared. */
    unregister: () => {
      fail(putting(agentKey(name)), new StoreUnavailableError("The store is away.", "no"));
      return revoke();
    },
    crash: () => {
      store.away = true;
      unplug();
      return revoke();
    },
    /** Its next such commit times out, and stays on its way to the store. */
    delayCopyOf: (matches: PartMatcher) => {
      store.trouble = (parts) => {
        if (!parts.some(matches)) return undefined;
        store.trouble = undefined;
        void world.store.commit(parts);
        return { at: "before", error: new StoreUnavailableError("Timed out.", "unknown") };
      };
    },
  };
}

/** An agent writes its key again soon after its start. This waits for that. */
async function startSteadyNode(scene: Scene) {
  const node = await startNode(scene);
  await scene.world.clock.advance(3_000);
  return node;
}

async function killWorker({ world, worker }: Scene) {
  worker.store.away = true;
  await world.drive(dropSessions(world));
}

/** Node `a` runs the task. */
async function begin(scene: Scene) {
  const node = await startNode(scene);
  await scene.enqueue();
  const { call, end } = await scene.begun(1);
  return { node, call, end };
}

/** The method with this number announces a reboot, and returns. */
async function announceReboot({ world, begun }: Scene, count = 1) {
  const { call, end } = await begun(count);
  await world.drive(call.endsAgent());
  end.resolve("done");
  await world.clock.advance(10);
}

/** Ends the method with this number, and returns the task at its end. */
async function finish({ begun, ended }: Scene, count = 1) {
  (await begun(count)).end.resolve("done");
  return ended();
}

describe("an agent that is about to accept a call", () => {
  async function holdAcceptance(scene: Scene) {
    const node = await startSteadyNode(scene);
    const held = await scene.world.hold(putting(ACCEPTANCE), () => void scene.enqueue());
    const release = async () => {
      await held.release();
      await scene.world.clock.advance(100);
    };
    return { node, release };
  }

  test("does not run a cancelled task, even if its worker has not heard of that", async () => {
    await using scene = await open();
    const { release } = await holdAcceptance(scene);
    scene.worker.store.away = true;
    await scene.world.drive(scene.operator.tasks.cancel("t"));
    await release();
    expect(scene.nodesThatRan()).toEqual([]);
    scene.worker.store.away = false;
    expect((await scene.ended()).state).toBe("cancelled");
    expect(scene.nodesThatRan()).toEqual([]);
  });

  test("does not run it on a node that is drained, until the drain ends", async () => {
    await using scene = await open();
    const { world, operator } = scene;
    const { release } = await holdAcceptance(scene);
    await world.drive(operator.agents.drain("a"));
    await release();
    await world.clock.advance(3_000);
    expect(scene.nodesThatRan()).toEqual([]);
    await world.drive(operator.agents.resume("a"));
    expect(await finish(scene)).toMatchObject({ ...DONE, attempt: 1 });
  });

  test("does not run it on a node that is forgotten", async () => {
    await using scene = await open();
    const { node, release } = await holdAcceptance(scene);
    await node.unregister();
    await scene.world.drive(scene.operator.agents.forget("a", { keepTasks: true }));
    await release();
    expect(scene.nodesThatRan()).toEqual([]);
    node.store.trouble = undefined;
    expect(await finish(scene)).toMatchObject(DONE);
  });

  test("does not run a task that has gone to another node", async () => {
    await using scene = await open(BY_LABELS);
    const { node, release } = await holdAcceptance(scene);
    node.unplug();
    await startNode(scene, "b");
    await scene.begun(1);
    await release();
    expect(scene.nodesThatRan()).toEqual(["b"]);
    expect(await finish(scene)).toMatchObject(DONE);
  });

  test("does not run a task that is being rescued from its dead worker", async () => {
    await using scene = await open();
    const { world, operator } = scene;
    const { release } = await holdAcceptance(scene);
    await killWorker(scene);
    const rescue = await world.hold(putting(taskKey("t", "state")), () =>
      operator.createBeat().start(),
    );
    await release();
    await rescue.release();
    expect([(await scene.get()).state, scene.nodesThatRan()]).toEqual(["pending", []]);
    await scene.startWorker();
    expect(await finish(scene)).toMatchObject(DONE);
  });

  test("keeps the task and its permit if it is faster than the worker that gives up", async () => {
    await using scene = await open({ limit: { running: 1 } });
    const { release } = await holdAcceptance(scene);
    await startNode(scene, "b");
    await scene.enqueue("b", "next");
    const givingUp = await scene.world.hold(waiting);
    await release();
    await givingUp.release();
    await scene.world.clock.advance(1_000);
    expect(scene.nodesThatRan()).toEqual(["a"]);
    expect(await finish(scene)).toMatchObject(DONE);
    expect((await scene.begun(2)).node).toBe("b");
  });
});

describe("the record of a call", () => {
  test("keeps its result when a late copy of the acceptance arrives", async () => {
    await using scene = await open();
    const node = await startNode(scene);
    node.delayCopyOf(putting(ACCEPTANCE));
    const copy = await scene.world.hold(putting(ACCEPTANCE), () => void scene.enqueue());
    const { end } = await scene.begun(1);
    scene.worker.store.away = true;
    end.resolve("done");
    await scene.world.clock.advance(500);
    await copy.release();
    await node.stop();
    await killWorker(scene);
    await scene.startWorker();
    expect(await scene.ended()).toMatchObject(DONE);
  });

  test("keeps a result that overtakes the verdict that the call is lost", async () => {
    await using scene = await open();
    const { node, end } = await begin(scene);
    node.unplug();
    await node.unregister();
    const verdict = await scene.world.hold(putting(ACCEPTANCE));
    end.resolve("done");
    await scene.world.clock.advance(500);
    await verdict.release();
    expect(await scene.ended()).toMatchObject(DONE);
  });
});

describe("after a restore that has lost the record of a running call", () => {
  async function loseRecord(scene: Scene) {
    const node = await startNode(scene);
    const held = await scene.world.hold(putting(ACCEPTANCE), () => void scene.enqueue());
    scene.backup.mark();
    await held.release();
    const { end } = await scene.begun(1);
    scene.worker.store.away = true;
    return { node, end };
  }

  test("a late copy of the new record does not erase the result", async () => {
    await using scene = await open({}, { isRestorable: true });
    const { world } = scene;
    const { node, end } = await loseRecord(scene);
    node.delayCopyOf(putting(ACCEPTANCE));
    const copy = await world.hold(putting(ACCEPTANCE), () => scene.backup.back());
    end.resolve("done");
    await node.stop();
    await copy.release();
    await killWorker(scene);
    await scene.startWorker();
    expect(await scene.ended()).toMatchObject(DONE);
  });

  test("a task that was requeued meanwhile is not at its node until a worker has it", async () => {
    await using scene = await open({}, { isRestorable: true });
    const { world } = scene;
    await loseRecord(scene);
    const held = await world.hold(putting(ACCEPTANCE), () => scene.backup.back());
    await killWorker(scene);
    const app = await world.app();
    app.createBeat().start();
    await world.until(async () => (await scene.get()).state === "pending");
    await held.release();
    expect((await world.drive(app.agents.get("a"))).calls).toEqual([]);
    await scene.startWorker();
    expect(await finish(scene)).toMatchObject(DONE);
    expect(scene.nodesThatRan()).toEqual(["a"]);
  });
});

describe("a reboot", () => {
  test("succeeds if its announcement overtakes the verdict that the call is lost", async () => {
    await using scene = await open();
    const { node } = await begin(scene);
    node.unplug();
    await node.unregister();
    const verdict = await scene.world.hold(putting(ACCEPTANCE));
    await announceReboot(scene);
    await verdict.release();
    await node.stop();
    await startNode(scene);
    expect(await scene.ended()).toMatchObject(DONE);
  });

  test("keeps a result that is stored while the worker starts the countdown", async () => {
    await using scene = await open();
    const { node, call, end } = await begin(scene);
    const isCountdown: PartMatcher = (part) =>
      putting(RESTART)(part) && part.guards.every(({ key }) => key === RESTART);
    const countdown = await scene.world.hold(isCountdown, () => call.endsAgent());
    end.resolve("done");
    await scene.world.clock.advance(10);
    await countdown.release();
    await node.stop();
    await startNode(scene);
    expect(await scene.ended()).toMatchObject(DONE);
  });

  test("is refused if its node is forgotten during the announcement", async () => {
    await using scene = await open();
    const { node, call } = await begin(scene);
    const followsRead: PartMatcher = (part) =>
      putting(RESTART)(part) && part.guards.some(({ is }) => is === "unchanged");
    const held = await scene.world.hold(followsRead, () => call.endsAgent());
    await node.unregister();
    await scene.world.drive(scene.operator.agents.forget("a", { keepTasks: true }));
    await expect(held.release()).rejects.toMatchObject({ code: "AGENT_GONE" });
  });

  test("is refused if its call was lost so long ago that the record is gone", async () => {
    await using scene = await open();
    const { node, call } = await begin(scene);
    await node.crash();
    await startNode(scene);
    await scene.untilGone(ACCEPTANCE);
    node.store.away = false;
    await expect(scene.world.drive(call.endsAgent())).rejects.toMatchObject({ code: "AGENT_GONE" });
  });

  test("leaves nothing behind if its result reaches the store after the task's end", async () => {
    await using scene = await open();
    const { world } = scene;
    const { node, call, end } = await begin(scene);
    await world.drive(call.endsAgent());
    const held = await world.hold(putting(RESTART), () => end.resolve("done"));
    await node.crash();
    await startNode(scene);
    expect((await scene.ended()).state).toBe("succeeded");
    await scene.untilGone(RESTART);
    await held.release();
    expect(world.storage.range(prefixRange(RESTART), {}).entries).toEqual([]);
  });

  test("gives a late result to a task that was cancelled while the node was down", async () => {
    await using scene = await open();
    const { node } = await begin(scene);
    await announceReboot(scene);
    await node.stop();
    await scene.world.drive(scene.operator.tasks.cancel("t"));
    expect((await scene.ended()).state).toBe("cancelled");
    await startNode(scene);
    await scene.world.clock.advance(15_000);
    expect((await scene.get()).lateResult).toEqual({ agent: "a", result: "done" });
  });
});

describe("forgetting a node", () => {
  const holdForget = ({ world, operator }: Scene, matches: PartMatcher) =>
    world.hold(matches, () => operator.agents.forget("a", { keepTasks: true }).catch(String));

  test("spares the call of an agent that registers again meanwhile", async () => {
    await using scene = await open();
    const { node } = await begin(scene);
    await node.unregister();
    const held = await holdForget(scene, putting(ACCEPTANCE));
    node.store.trouble = undefined;
    await scene.world.until(() => scene.world.storage.get(agentKey("a")) !== undefined);
    expect(await held.release()).toContain("came back while it was being forgotten");
    const { calls } = await scene.world.drive(scene.operator.agents.get("a"));
    expect(calls).toMatchObject([{ id: "t" }]);
    expect(await finish(scene)).toMatchObject(DONE);
  });

  test("does not let a task that has just announced a reboot take a second node down", async () => {
    await using scene = await open({ ...BY_LABELS, retry: { attempts: 2, delay: 0 } });
    const { node } = await begin(scene);
    await startNode(scene, "b");
    await node.unregister();
    const held = await holdForget(scene, putting(ACCEPTANCE));
    await announceReboot(scene);
    await held.release();
    await node.crash();
    const { error } = await scene.ended();
    expect(scene.nodesThatRan()).toEqual(["a"]);
    expect(error).toMatchObject({ code: "AGENT_NOT_BACK" });
  });

  /** The task has rebooted `a`, which is off again and has left the announcement behind. */
  async function holdCleanup(scene: Scene) {
    const { node } = await begin(scene);
    await announceReboot(scene);
    await node.stop();
    const next = await startNode(scene);
    await scene.ended();
    await next.stop();
    return holdForget(scene, deleting(RESTART));
  }

  test("spares a second reboot, for which the node has come and gone meanwhile", async () => {
    await using scene = await open();
    const held = await holdCleanup(scene);
    const node = await startNode(scene);
    await scene.world.drive(scene.operator.tasks.retry("t"));
    await announceReboot(scene, 2);
    await node.stop();
    expect(await held.release()).toContain("came back while it was being forgotten");
    await startNode(scene);
    expect(await scene.ended()).toMatchObject(DONE);
  });

  test("spares a second reboot by an agent that is back, and cannot record calls", async () => {
    await using scene = await open();
    const held = await holdCleanup(scene);
    const node = await startNode(scene, "a", { mayRecord: false });
    await scene.world.drive(scene.operator.tasks.retry("t"));
    await announceReboot(scene, 2);
    expect(await held.release()).toContain("came back while it was being forgotten");
    await node.stop();
    await startNode(scene, "a", { mayRecord: false });
    const task = await scene.ended();
    expect(scene.nodesThatRan()).toEqual(["a", "a"]);
    expect(task).toMatchObject(DONE);
  });
});

describe("a task that is about to wait for its agent", () => {
  test("runs at once if the agent has started meanwhile", async () => {
    await using scene = await open();
    const held = await scene.world.hold(waiting, () => void scene.enqueue());
    await startSteadyNode(scene);
    await held.release();
    await scene.world.clock.advance(1_000);
    expect(scene.nodesThatRan()).toEqual(["a"]);
  });

  test("runs at once if the agent has become reachable meanwhile", async () => {
    await using scene = await open();
    const node = await startSteadyNode(scene);
    node.unplug();
    const held = await scene.world.hold(waiting, () => void scene.enqueue());
    node.plugIn();
    await scene.untilGone(unreachableKey("a"));
    await held.release();
    await scene.world.clock.advance(1_000);
    expect(scene.nodesThatRan()).toEqual(["a"]);
  });

  test("is cancelled if the node is forgotten meanwhile", async () => {
    await using scene = await open();
    const { world, operator } = scene;
    await (await startNode(scene)).stop();
    // The operator lacks the definition, so only the worker knows the task's node.
    const held = await world.hold(waiting, () =>
      operator.tasks.enqueue("format", "a", { id: "t" }),
    );
    await world.drive(operator.agents.forget("a"));
    await held.release();
    expect((await scene.ended()).state).toBe("cancelled");
  });
});

describe("a task that is cancelled while its methods run on", () => {
  const exit = () => withFacts(new Error("mkfs has failed."), { exitCode: 3 });

  /** Its worker is replaced, so that only the Beat learns how the methods end. */
  async function abandon(scene: Scene, nodes: readonly string[]) {
    for (const name of nodes) await startNode(scene, name);
    await scene.enqueue(nodes.join("+"));
    await scene.begun(nodes.length);
    await scene.world.drive(scene.operator.tasks.cancel("t", { grace: 0 }));
    await scene.ended();
    await killWorker(scene);
    scene.dropCalls();
    await scene.startWorker();
    return nodes.map((name) => scene.works.find(({ node }) => node === name)?.end);
  }

  test("shows both the result of one node and the exit code of another", async () => {
    await using scene = await open();
    const [a, b] = await abandon(scene, ["a", "b"]);
    const held = await scene.world.hold(putting(taskKey("t", "progress")), () => {
      a?.resolve("done");
      b?.reject(exit());
    });
    await held.release();
    await scene.world.clock.advance(3_000);
    expect(await scene.get()).toMatchObject({
      lateResult: { agent: "a", result: "done" },
      attempts: [{ error: { exitCode: 3 } }],
    });
  });

  test("keeps an exit code that arrives during a retry with another input", async () => {
    await using scene = await open();
    const { world, operator } = scene;
    const [a, b] = await abandon(scene, ["a", "b"]);
    a?.resolve("done");
    await scene.untilGone(ACCEPTANCE);
    const retry = () => operator.tasks.retry("t", { input: "c" });
    const held = await world.hold(putting(taskKey("t", "state")), retry);
    b?.reject(exit());
    await scene.untilGone(acceptanceKey("b", "t"));
    await held.release();
    expect((await scene.get()).attempts[0]).toMatchObject({ error: { exitCode: 3 } });
  });

  test("takes a result that arrives during its retry", async () => {
    await using scene = await open();
    const { world, operator } = scene;
    const [a] = await abandon(scene, ["a"]);
    const held = await world.hold(putting(ACCEPTANCE), () => operator.tasks.retry("t"));
    a?.resolve("done");
    await world.clock.advance(500);
    await held.release();
    expect(await scene.ended()).toMatchObject(DONE);
    expect(scene.nodesThatRan()).toEqual(["a"]);
  });
});

test("an agent that clears its old key leaves a successor's name and labels alone", async () => {
  await using scene = await open();
  const { world, operator } = scene;
  const old = await startNode(scene, "a", { leaseTtl: "1m", labels: { disks: "old" } });
  // It registers again, and loses the store before the answer. So its key is left over.
  old.store.trouble = (parts) => {
    if (!parts.some(putting(agentKey("a"))) || !parts.some(putting(nodeKey("a")))) return undefined;
    old.store.trouble = undefined;
    old.store.away = true;
    return { at: "after", error: new StoreUnavailableError("Timed out.", "unknown") };
  };
  await world.drive(revokeLeaseOf(world.store, agentKey("a")));
  await world.until(() => old.store.away);
  const held = await world.hold(deleting(agentKey("a")), () => {
    old.store.away = false;
  });
  await world.drive(revokeLeaseOf(world.store, agentKey("a")));
  const next = await startNode(scene, "a", { labels: { disks: "new" } });
  await held.release();
  const { items } = await world.drive(operator.agents.list());
  expect(items).toMatchObject([{ labels: { disks: "new" } }]);
  await old.stop();
  await next.stop();
  expect((await world.drive(operator.agents.get("a"))).labels).toEqual({ disks: "new" });
});
