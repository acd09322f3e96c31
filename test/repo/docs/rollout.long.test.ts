import { transformSync } from "esbuild";
import { expect, test, vi } from "vitest";
import * as etask from "../../../src/index.ts";
import * as rpc from "../../../src/kinds/rpc/index.ts";
import type { RegisteredTask } from "../../../src/task/define/task.ts";
import { openCluster, until } from "../../features/fleets/cluster.ts";
import { HANG_MS } from "../../support/hang.ts";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { textOf } from "../tidy/files.ts";

failOnMistakes();

// Plays the rollout of the fleet guide. The first letter of a node's name is its rack.

vi.setConfig({ maxConcurrency: 10 });

const [CODE = ""] = /^\/\/ rollout\.ts\n.+?(?=^```)/ms.exec(textOf("docs/guides/fleet.md")) ?? [];
const [FORMAT = ""] = /^\/\/ tasks\.ts\n.+?(?=^```)/ms.exec(textOf("docs/guides/fleet.md")) ?? [];
const NODES = ["a1", "a2", "b1", "b2", "c1", "d1"];
const [REPLACE = ""] =
  /^\/\/ replace\.ts\n.+?(?=^```)/ms.exec(textOf("docs/guides/fleet.md")) ?? [];
const ROLLOUT = `${CODE}\n${FORMAT.replace(/^import .*/m, "")}\ntasks.push(formatDisk);`;

/** New definitions for each test, so that tests can overlap. */
function tasksOfGuide(all = ROLLOUT): RegisteredTask[] {
  const { code } = transformSync(all, { loader: "ts", format: "cjs" });
  const module = { exports: { tasks: [] } };
  new Function("module", "require", code)(module, (name: string) =>
    name === "etask" ? etask : rpc,
  );
  return module.exports.tasks;
}

/** A node is down from the call of its reboot until `boot`, but its agent stays until `off`. */
async function openRacks(within: "1s" | "1h" = "1h") {
  const cluster = await openCluster(tasksOfGuide());
  const { app } = cluster;
  const agents = new Map<string, { stop(): Promise<unknown> }>();
  const [down, announced] = [new Set<string>(), new Set<string>()];
  const reboots: string[] = [];
  const unsafe: string[] = [];
  const formats: (() => void)[] = [];
  const format = () => new Promise<void>((resolve) => formats.push(resolve));
  const off = async (node: string) => {
    down.add(node);
    await agents.get(node)?.stop();
  };
  const boot = async (node: string) => {
    const reboot = async (_input: unknown, call: rpc.AgentCall) => {
      const isSafe = down.size < 2 && [...down].every((other) => other[0] !== node[0]);
      if (!isSafe) unsafe.push(`${node} while ${[...down]}`);
      down.add(node);
      await call.endsAgent({ within: node === "a1" ? within : "1h" });
      reboots.push(node);
      announced.add(node);
      if (node === "a1" && within === "1s") void off(node);
    };
    await off(node);
    down.delete(node);
    announced.delete(node);
    const methods = { "node.reboot": reboot, "node.check": () => "healthy", "disk.format": format };
    const labels = { rack: node.charAt(0) };
    agents.set(node, await cluster.startAgent(node, { methods, labels, drain: "20s" }));
  };
  await Promise.all([...NODES.map(boot), cluster.startWorker(), cluster.startWorker()]);
  const is = async (id: string, state: string) => (await app.tasks.get(id))?.state === state;
  return {
    ...{ ...cluster, reboots, announced, formats, off, boot, is },
    start: (id: string, nodes: readonly string[]) => {
      const until = new Date(Date.now() + 3_600_000).toISOString();
      const renewals = nodes.map((node) => ({ node, rack: node[0], until }));
      return app.tasks.enqueue("fleet.rollout", renewals, { id });
    },
    cancel: async (id: string) => {
      await app.tasks.cancel(id);
      await until(() => is(id, "cancelled"));
    },
    /** Waits until a reboot is postponed, and fails as soon as one was unsafe. */
    postponed: async (reason = "other nodes") => {
      await until(async () => {
        expect(unsafe).toEqual([]);
        const { items } = await app.tasks.list({ name: "node.reboot", state: "scheduled" });
        return items.some(({ waitsFor }) => waitsFor?.includes(reason));
      });
    },
    /** Boots each rebooted node until the task has succeeded. */
    finish: async (id: string) => {
      const step = async () => {
        for (const node of [...announced]) await boot(node);
        return is(id, "succeeded");
      };
      await vi.waitUntil(step, { timeout: HANG_MS, interval: 100 });
      expect(unsafe).toEqual([]);
    },
  };
}

test("rollout: the example has the code of the guide", () => {
  expect(textOf("examples/fleet/rollout.ts")).toBe(CODE);
});

test.concurrent("rollout: a reboot waits for a format, although the node has room", async () => {
  await using racks = await openRacks();
  await racks.app.tasks.enqueue("disk.format", { node: "a1", device: "sda" });
  await until(() => racks.formats.length === 1);
  await racks.start("one", ["a1", "b1"]);
  await racks.finish("one/node.renew.00001");
  const { reasons } = await racks.app.tasks.why("one/node.renew.00000/node.reboot");
  expect([racks.reboots, reasons[0]?.text]).toEqual([["b1"], expect.stringContaining("node-work")]);
  racks.formats[0]?.();
  await racks.finish("one");
});

test.concurrent("rollout: two at once share the two places", async () => {
  await using racks = await openRacks();
  await Promise.all([racks.start("one", NODES), racks.start("two", NODES.toReversed())]);
  await until(() => racks.reboots.length >= 2);
  await racks.finish("one");
  await racks.finish("two");
  expect(racks.reboots.toSorted()).toEqual([...NODES, ...NODES].sort());
});

test.concurrent("rollout: of two that race beside a node that is off, one goes first", async () => {
  await using racks = await openRacks();
  await racks.off("d1");
  await Promise.all([racks.start("one", ["a1"]), racks.start("two", ["b1"])]);
  await until(() => racks.reboots.length > 0);
  await racks.postponed();
  await racks.finish("one");
  await racks.finish("two");
  expect(racks.reboots.toSorted()).toEqual(["a1", "b1"]);
});

test.concurrent("rollout: a node that goes off meanwhile blocks its rack", async () => {
  await using racks = await openRacks();
  await racks.start("one", ["a1", "b1"]);
  await until(() => racks.reboots.length === 2);
  await racks.start("two", ["a1", "c1"]);
  await racks.off("a2");
  await racks.finish("two/node.renew.00001");
  await racks.postponed();
  expect(racks.reboots.toSorted()).toEqual(["a1", "b1", "c1"]);
  await racks.boot("a2");
  await racks.finish("two");
});

test.concurrent.each(["still runs", "is gone"])(
  "rollout: a cancelled reboot whose agent %s counts for the next, and is not repeated",
  async (agent) => {
    await using racks = await openRacks();
    await racks.off("d1");
    await racks.start("one", ["a1"]);
    await until(() => racks.reboots.length === 1);
    if (agent === "is gone") await racks.off("a1");
    await racks.cancel("one");
    await racks.start("two", ["a2", "b1"]);
    await racks.postponed();
    await racks.app.tasks.retry("one", { force: true });
    await racks.finish("one");
    await racks.finish("two");
    expect(racks.reboots.toSorted()).toEqual(["a1", "a2", "b1"]);
  },
);

test.concurrent.each(["a wait", "a retry"])("rollout: counts again after %s", async (after) => {
  await using racks = await openRacks();
  await racks.app.agents.drain("a1");
  await racks.start("one", ["a1"]);
  await racks.postponed("agent a1");
  if (after === "a retry") await racks.cancel("one");
  await racks.off("a2");
  await racks.app.agents.resume("a1");
  if (after === "a retry") await racks.app.tasks.retry("one");
  await racks.postponed();
  await racks.boot("a2");
  await racks.finish("one");
  expect(racks.reboots).toEqual(["a1"]);
});

test.concurrent("rollout: a node that never returns counts until it is forgotten", async () => {
  await using racks = await openRacks("1s");
  await racks.start("one", ["a1", "a2"]);
  await until(() => racks.is("one", "failed"));
  racks.announced.delete("a1");
  await racks.start("two", ["b1", "c1"]);
  await racks.finish("two");
  expect(racks.reboots.toSorted()).toEqual(["a1", "b1", "c1"]);
  await racks.app.agents.forget("a1");
  await racks.app.tasks.resolve("one/node.renew.00000", { result: null });
  await until(() => racks.reboots.includes("a2"));
  await racks.boot("a2");
  await until(() => racks.is("one", "succeeded"));
});

/** The rollout with the limit `wholeNode`, as the guide says, and the tasks of a replacement. */
function tasksOfBoth(): RegisteredTask[] {
  const [limit] = /\{ across: "whole-node".*\}/.exec(REPLACE) ?? [];
  const rollout = tasksOfGuide(CODE.replace(", nodeWork]", `, nodeWork, ${limit}]`));
  return [...rollout, ...tasksOfGuide(REPLACE).filter(({ name }) => name !== "node.reboot")];
}

test.concurrent.each([
  ["alone", () => tasksOfGuide(REPLACE)],
  ["in the rollout", tasksOfBoth],
])("a reboot %s waits for a whole disk replacement", async (_, define) => {
  await using cluster = await openCluster(define());
  const { app } = cluster;
  const called: string[] = [];
  const evacuated = Promise.withResolvers<void>();
  const note = (_input: unknown, call: rpc.AgentCall) => void called.push(call.method);
  const evacuate = (input: unknown, call: rpc.AgentCall) => {
    note(input, call);
    return evacuated.promise;
  };
  const methods = { "disk.evacuate": evacuate, "disk.rebuild": note, "node.reboot": note };
  await Promise.all([cluster.startAgent("a1", { methods }), cluster.startWorker()]);
  await app.tasks.enqueue("disk.replace", { node: "a1", device: "sda" });
  await until(() => called.length === 1);
  const { id } = await app.tasks.enqueue("node.reboot", { node: "a1" });
  await until(async () => JSON.stringify(await app.tasks.why(id)).includes("whole-node"));
  evacuated.resolve();
  await until(() => called.length === 3);
  expect(called).toEqual(["disk.evacuate", "disk.rebuild", "node.reboot"]);
});
