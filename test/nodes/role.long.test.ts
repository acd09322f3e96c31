import { execFileSync } from "node:child_process";
import { expect, test } from "vitest";
import { createApp } from "../../src/app/app.ts";
import { type AgentCall, rpcTask, serveAgent } from "../../src/tasks/rpc/index.ts";
import { startEtcd } from "../support/etcd-server.ts";
import { textOf } from "../tidy/sources.ts";
import { WAIT } from "./cluster.ts";

/** The arguments of the etcdctl commands in the guide. */
function commandsOfGuide(): string[][] {
  const [script] = /^etcdctl role add node-7\n[^`]+/m.exec(textOf("docs/guides/fleet.md")) ?? [];
  const said = execFileSync("sh", ["-c", `etcdctl() { echo "$@"; }\n${script}`]).toString();
  return said.split("\n").flatMap((line) => (line ? [line.split(" ")] : []));
}

test.each([
  ["of the guide lets an agent record its calls", /^$/, true],
  ["from before these records still lets it serve", /\/(accepted|expected|node|drain)\//, false],
])("role: the etcd role %s", async (_, leftOut, recordsCalls) => {
  await using server = await startEtcd({ auth: true });
  for (const args of commandsOfGuide()) {
    if (!leftOut.test(args.join(" "))) await server.ctl(...args);
  }
  await server.ctl("user", "add", "node-7:s3cret");
  await server.ctl("user", "grant-role", "node-7", "node-7");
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
