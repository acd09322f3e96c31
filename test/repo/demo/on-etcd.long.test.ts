import { expect, test } from "vitest";
import { startEtcd } from "../../support/etcd-server.ts";
import { Program } from "../../support/program.ts";
import { expectDemo, expectFleet } from "./stories.ts";

const TIMEOUT_MS = 240_000;

test(
  "demo: it does the same on etcd, and leaves no task there",
  async () => {
    await using server = await startEtcd();
    await using demo = new Program(["scripts/demo.mjs", "--store", `${server.url}/demo`]);
    await expectDemo(demo);
    const keys = await server.ctl("get", "--prefix", "demo/task/", "--keys-only");
    // The Beat's heartbeat is no task.
    expect(keys.trim()).toBe("demo/task/~");
  },
  TIMEOUT_MS,
);

test(
  "fleet: it does the same on etcd, and leaves neither task nor agent there",
  async () => {
    await using server = await startEtcd();
    await using run = new Program([
      "--import",
      "tsx",
      "examples/fleet/run.ts",
      "--store",
      `${server.url}/fleet`,
    ]);
    await expectFleet(run);
    for (const prefix of ["task/", "agent/", "schedule/"]) {
      const keys = await server.ctl("get", "--prefix", `fleet/${prefix}`, "--keys-only");
      // The Beat's heartbeat may be there.
      expect(keys.trim().replace(`fleet/${prefix}~`, "")).toBe("");
    }
  },
  TIMEOUT_MS,
);
