import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { createApp } from "../../../src/app/app.ts";
import { listen } from "../../../src/base/events/events.ts";
import { type AgentCall, rpcTask, serveAgent } from "../../../src/kinds/rpc/index.ts";
import { textOf } from "../../repo/tidy/files.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { STEADY_BEAT } from "../../support/leases.ts";
import { until, WAIT } from "./cluster.ts";

/** The arguments of the etcdctl commands in the guide. */
function commandsOfGuide(): string[][] {
  const [script] = /^etcdctl role add node-7\n[^`]+/m.exec(textOf("docs/guides/fleet.md")) ?? [];
  const said = execFileSync("sh", ["-c", `etcdctl() { echo "$@"; }\n${script}`]).toString();
  return said.split("\n").flatMap((line) => (line ? [line.split(" ")] : []));
}

/** Creates the user `node-7` with the role of the guide, without the commands that match. */
async function grant(server: Awaited<ReturnType<typeof startEtcd>>, leftOut: RegExp) {
  for (const args of commandsOfGuide()) {
    if (!leftOut.test(args.join(" "))) await server.ctl(...args);
  }
  await server.ctl("user", "add", "node-7:s3cret");
  await server.ctl("user", "grant-role", "node-7", "node-7");
}

test.each([
  ["of the guide lets an agent record its calls", /^$/, true],
  ["from before these records still lets it serve", /\/(accepted|expected|node|drain)\//, false],
])("role: the etcd role %s", async (_, leftOut, recordsCalls) => {
  await using server = await startEtcd({ auth: true });
  await grant(server, leftOut);
  const reboot = rpcTask({ name: "reboot", agent: "node-7", method: "reboot", atMostOnce: true });
  await using app = await createApp({ store: `${server.url}/fleet`, tasks: [reboot] });
  await app.createWorker().start();
  let rebooted = () => {};
  const boot = () =>
    serveAgent({
      store: `etcd://node-7:s3cret@127.0.0.1:${server.endpoint.port}/fleet`,
      ...{ name: "node-7", callsMax: 1 },
      methods: {
        reboot: async (_input: unknown, call: AgentCall) => {
          await call.endsAgent();
          setImmediate(rebooted);
          return "rebooted";
        },
      },
    });
  await using first = await boot();
  expect((await app.agents.nodes()).items).toMatchObject([{ name: "node-7", recordsCalls }]);
  const down = new Promise<void>((resolve) => {
    rebooted = resolve;
  });
  const handle = await reboot.delay();
  await down;
  await first.stop();
  await using _second = await boot();
  expect(await handle.result(WAIT)).toBe("rebooted");
});

test.each([
  ["of the guide", /^$/],
  ["of 0.4.0", /call\/@/],
])("role: an agent with the etcd role %s gets its tasks by labels", async (_, leftOut) => {
  await using server = await startEtcd({ auth: true });
  await grant(server, leftOut);
  const work = rpcTask<number>({ name: "work", agent: { labels: {} }, method: "work" });
  await using app = await createApp({
    store: `${server.url}/fleet`,
    tasks: [work],
    beat: STEADY_BEAT,
  });
  await app.createWorker().start();
  const failures: unknown[] = [];
  using _failures = { [Symbol.dispose]: listen("etask:loop:failed", (it) => failures.push(it)) };
  await using _agent = await serveAgent({
    store: `etcd://node-7:s3cret@127.0.0.1:${server.endpoint.port}/fleet`,
    ...{ name: "node-7", callsMax: 1, methods: { work: (n: number) => n } },
  });
  const handles = await work.delayMany([1, 2, 3, 4, 5]);
  expect(await Promise.all(handles.map((handle) => handle.result(WAIT)))).toEqual([1, 2, 3, 4, 5]);
  expect(failures).toEqual([]);
});

test("role: the etcd role of the guide lets an agent confirm the next worker", async () => {
  await using server = await startEtcd({ auth: true });
  await grant(server, /^$/);
  const work = rpcTask({ name: "work", agent: "node-7", method: "work", atMostOnce: true });
  await using app = await createApp({ store: `${server.url}/fleet`, tasks: [work] });
  const first = app.createWorker({ drain: 0 });
  await first.start();
  const [begun, end] = [Promise.withResolvers<AgentCall>(), Promise.withResolvers<string>()];
  const method = (_input: unknown, call: AgentCall) => {
    begun.resolve(call);
    return end.promise;
  };
  await using _agent = await serveAgent({
    store: `etcd://node-7:s3cret@127.0.0.1:${server.endpoint.port}/fleet`,
    name: "node-7",
    methods: { work: method },
  });
  const handle = await work.delay();
  const call = await begun.promise;
  const { fence } = call;
  await first.stop();
  await app.createWorker().start();
  await until(() => call.fence > fence);
  end.resolve("done");
  expect(await handle.result(WAIT)).toBe("done");
});
