import { execFileSync, spawn } from "node:child_process";
import { dirname } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { findPython, GRPC_PLUGIN } from "../../../scripts/python.mjs";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { startEtcd } from "../../support/etcd-server.ts";
import { HANG_MS } from "../../support/hang.ts";
import { openBundle } from "./support/bundle.ts";

const WAIT = { timeout: HANG_MS } as const;

const format = rpcTask<{ device: string; seconds: number }, string>({
  name: "disk.format",
  agent: "node-py",
  method: "disk.format",
});

test("python agent: a quiet call, a queue of calls and a cancel work", async () => {
  const python = findPython("python-grpc");
  const etcd = await startEtcd();
  await using bundle = await openBundle(etcd, [format]);
  const stubs = dirname(etcd.dataDir);
  const outputs = [`--python_out=${stubs}`, `--grpc_python_out=${stubs}`];
  const plugin = `--plugin=protoc-gen-grpc_python=${GRPC_PLUGIN}`;
  execFileSync("protoc", [plugin, "-Iproto/etask", ...outputs, "agent.proto"]);
  const args = [`http://127.0.0.1:${etcd.endpoint.port}`, "etask", "node-py"];
  const agent = spawn(python, ["test/features/agents/support/foreign-agent.py", ...args], {
    env: { ...process.env, PYTHONPATH: stubs },
    stdio: "inherit",
  });
  onTestFinished(() => void agent.kill("SIGKILL"));

  const quiet = await format.delay({ device: "sda", seconds: 45 });
  const endless = await format.delay({ device: "sdb", seconds: 600 });
  for await (const { agent } of endless.watch()) if (agent) break;
  const many = await format.delayMany(
    Array.from({ length: 8 }, (_, index) => ({ device: `d${index}`, seconds: 0.2 })),
  );
  expect(await Promise.all(many.map((each) => each.result(WAIT)))).toHaveLength(8);
  await endless.cancel();
  expect(await endless.settle(WAIT)).toMatchObject({ state: "cancelled" });
  expect(await quiet.result(WAIT)).toBe("sda is formatted");
  expect(await quiet.state()).toMatchObject({ attempt: 1 });

  const { items } = await bundle.app.agents.nodes();
  expect(items).toMatchObject([{ name: "node-py", state: "open", recordsCalls: false }]);
  await expect(bundle.app.agents.drain("node-py")).rejects.toThrow("cannot be drained");
});
