import { expect, test } from "vitest";
import { startEtcd } from "../../support/etcd-server.ts";
import { failOnMistakes } from "../../support/no-mistakes.ts";
import { Program } from "../../support/program.ts";
import { expectDemo, expectFleet } from "./stories.ts";

failOnMistakes();

const PREFIX = "/ufs/monitor/task/";

test("demo: it does the same on etcd, and leaves no task there", async () => {
  await using server = await startEtcd();
  await using demo = new Program(["scripts/demo.mjs", "--store", `${server.url}/demo`]);
  await expectDemo(demo);
  const keys = await server.ctl("get", "--prefix", "demo/task/", "--keys-only");
  // The Beat's heartbeat is no task.
  expect(keys.trim()).toBe("demo/task/~");
});

test("fleet: it does the same with a role for one prefix of etcd, and leaves neither task nor agent", async () => {
  await using server = await startEtcd({ auth: true });
  await server.ctl("role", "add", "fleet");
  await server.ctl("role", "grant-permission", "fleet", "--prefix=true", "readwrite", PREFIX);
  await server.ctl("user", "add", "fleet:s3cret");
  await server.ctl("user", "grant-role", "fleet", "fleet");
  await using run = new Program([
    "examples/fleet/run.ts",
    "--store",
    `etcd://fleet:s3cret@127.0.0.1:${server.endpoint.port}//ufs/monitor/task`,
  ]);
  await expectFleet(run);
  for (const prefix of ["task/", "agent/", "schedule/"]) {
    const keys = await server.ctl("get", "--prefix", PREFIX + prefix, "--keys-only");
    // The Beat's heartbeat may be there.
    expect(keys.trim().replace(`${PREFIX}${prefix}~`, "")).toBe("");
  }
});
