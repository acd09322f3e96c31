/** What is recorded of a method's program that ends after it was told to stop. */
import { expect, test } from "vitest";
import { forAlerts } from "../../../src/diagnosis/gist.ts";
import { stoppedError } from "../../../src/kinds/command/stopped-error.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { readTask } from "../../../src/task/read/task-reader.ts";
import type { TaskView } from "../../../src/task/read/view.ts";
import { withoutPayloads } from "../../../src/task/read/without-payloads.ts";
import { openCluster, until, WAIT, type Work } from "./cluster.ts";

const EXIT = {
  exitCode: 0,
  message: expect.stringMatching(/format\.sh .* exited with code 0.*"formatted"/),
};

async function exitAfterStop({ call: { signal }, end }: Work): Promise<void> {
  await until(() => signal.aborted);
  const output = { stdout: "1%\rformatted\n", stderr: "" };
  end.reject(stoppedError(signal.reason, "format.sh", { exitCode: 0, signal: undefined }, output));
}

async function openFormat() {
  const format = rpcTask({ name: "format", method: "work", agent: "a", atMostOnce: true });
  const cluster = await openCluster([format]);
  const [agent] = await Promise.all([cluster.startAgent("a"), cluster.startWorker()]);
  const task = await cluster.app.tasks.enqueue("format", { deaf: true }, { id: "x" });
  const view = () => cluster.app.tasks.get("x");
  return { ...cluster, agent, task, view, work: await cluster.begun(1) };
}

test.for(["cancel", "stop"])("stopped program: its exit is recorded after a %s", async (how) => {
  await using node = await openFormat();
  const stopped = how === "stop" ? node.agent.stop() : node.task.cancel({ grace: "1m" });
  await Promise.all([stopped, exitAfterStop(node.work), node.task.settle(WAIT)]);
  expect(await node.view()).toMatchObject({ error: EXIT, attempts: [{ error: EXIT }] });
  expect((await node.view())?.error?.message).not.toContain("etask tasks why x format.sh");
});

test("stopped program: a late exit is recorded, a retry warns, and a resolve keeps it", async () => {
  await using node = await openFormat();
  const { tasks } = node.app;
  await node.task.cancel({ grace: 0 });
  await node.task.settle(WAIT);
  await exitAfterStop(node.work);
  await until(async () => (await node.view())?.error);
  expect(await node.view()).toMatchObject({ state: "cancelled", attempts: [{ error: EXIT }] });
  const { warnings } = await tasks.retry("x", { dryRun: true });
  expect(warnings).toEqual([expect.stringContaining("etask tasks resolve x --result")]);
  await tasks.resolve("x", { result: "formatted", force: true });
  const resolved = { state: "succeeded", error: undefined, attempts: [{ error: EXIT }] };
  expect(await node.view()).toMatchObject(resolved);
  // Plain output is stored only in `error`.
  const { attempts = [] } = (await readTask(node.app.store, "x")) ?? {};
  expect(JSON.stringify(attempts.map(({ error: _redacted, ...rest }) => rest))).not.toContain(
    "formatted",
  );
  const view = (await node.view()) as TaskView;
  expect(JSON.stringify([forAlerts(view), withoutPayloads(view)])).not.toContain("formatted");
});
