import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { beforeEach, expect, onTestFinished, test } from "vitest";
import { cpuSecondsOf } from "../../../bench/peers/usage.ts";
import { MissingProgram } from "../../../scripts/debian.mjs";

const ROOT = fileURLToPath(new URL("../../..", import.meta.url));

beforeEach(() => {
  if (process.platform !== "linux") {
    throw new MissingProgram("linux", "/proc is missing; use Linux");
  }
});

function node(args: readonly string[], env = process.env) {
  return promisify(execFile)(process.execPath, args, { cwd: ROOT, env });
}

const PIN = `
  import { execFileSync } from "node:child_process";
  import { readdirSync, readFileSync } from "node:fs";
  import { describeMachine, pinToOneCore } from "./bench/peers/machine.ts";
  await pinToOneCore();
  const threads = readdirSync("/proc/self/task").map((id) =>
    readFileSync("/proc/self/task/" + id + "/status", "utf8"));
  const grandchild = String(execFileSync("sh", ["-c", "cat /proc/self/status; true"]));
  const lists = [...threads, grandchild].map((text) => /Cpus_allowed_list:\\s*(.*)/.exec(text)[1]);
  console.log(JSON.stringify([(await describeMachine()).cores, ...new Set(lists)]));`;

test("pinning holds for all threads and descendants, and is reported", async () => {
  const { stdout } = await node(["--input-type=module", "-e", PIN]);
  expect(JSON.parse(stdout)).toEqual([1, expect.stringMatching(/^\d+$/)]);
});

test("--one-core without taskset says what to install", async () => {
  const run = node(["bench/peers.ts", "--one-core", "--dry"], { ...process.env, PATH: ROOT });
  await expect(run).rejects.toMatchObject({
    code: 1,
    stderr: expect.stringContaining("apt-get install util-linux"),
  });
});

test("--docs without marks for the run fails before it starts", async () => {
  await expect(node(["bench/limits.ts", "--one-core", "--docs", "--dry"])).rejects.toMatchObject({
    code: 1,
    stdout: "",
    stderr: expect.stringContaining("Add <!-- limits-one-core: begin -->"),
  });
});

const BURN = "while (process.cpuUsage().user < until);";

/** Lets a child and a thread use CPU time and end, then prints the seconds of both. */
const BURNER = `
  const child = require("node:child_process").execFileSync(process.execPath, ["-p",
    "const until = 200e3; ${BURN} (process.cpuUsage().user + process.cpuUsage().system) / 1e6"],
    { env: {} });
  const code = "const until = process.cpuUsage().user + 200e3; ${BURN}";
  new (require("node:worker_threads").Worker)(code, { eval: true }).on("exit", () => {
    const { user, system } = process.cpuUsage();
    console.log(String(Number(child) + (user + system) / 1e6));
    process.stdin.resume();
  });`;

test("CPU time includes children and threads that have ended", async () => {
  const burner = spawn(process.execPath, ["-e", BURNER]);
  onTestFinished(() => void burner.kill());
  const [said] = await once(burner.stdout, "data");
  const missed = Number(String(said)) - cpuSecondsOf([burner.pid ?? -1]);
  // Four counts of ticks, each of which is rounded down to 10 ms.
  expect(missed).toBeLessThan(0.05);
  expect(missed).toBeGreaterThan(-0.15);
});
