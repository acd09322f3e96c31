// The checks that wine.long.test.ts runs on Node for Windows, in an empty working directory.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { appendFileSync, existsSync, readFileSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { createApp } from "../../../dist/index.js";
import { commandTask } from "../../../dist/tasks/command/index.js";
import { block, double } from "./tasks.cjs";

const COMMAND = fileURLToPath(new URL("../../../dist/cli/main.js", import.meta.url));
const TASKS = new URL("./tasks.cjs", import.meta.url);

/** Prints what it waits for, so that the log explains a hang. */
async function until(what, isTrue) {
  console.log(`waiting until ${what}`);
  while (!isTrue()) await sleep(100);
}

function isAlive(pid) {
  try {
    return process.kill(pid, 0);
  } catch {
    return false;
  }
}

async function pidIn(file) {
  const read = () => existsSync(file) && Number(readFileSync(file, "utf8"));
  await until(`a runner has written ${file}`, read);
  return read();
}

const version = commandTask({ name: "version", command: ["node", "--version"] });
const app = await createApp({ tasks: [double, block, version] });
const own = app.createWorker();
await own.start();

assert.equal(await (await double.delay(2)).result(), 4);

const command = await version.delay();
await assert.rejects(command.result(), /Cannot run node on Windows/);

const blocked = await block.delay("cancelled.pid");
const cancelled = await pidIn("cancelled.pid");
await blocked.cancel();
await until("the worker has killed the runner of a cancelled task", () => !isAlive(cancelled));
await own.stop();

writeFileSync("app.mjs", `export { block, wait } from "${TASKS}";\n`);
const args = [COMMAND, "worker", "--app", "app.mjs", "--watch"];
const watching = spawn(process.execPath, args, { stdio: "inherit" });
await app.tasks.enqueue("wait", null);
await until("a task runs under --watch", () => existsSync("begun"));
appendFileSync("app.mjs", "// saved\n");
await until("the restart has aborted it", () => existsSync("aborted"));

await block.delay("orphan.pid");
const orphan = await pidIn("orphan.pid");
// Windows ends the worker together with the process that watches for it.
watching.kill();
await until("the runner of a killed worker has ended", () => !isAlive(orphan));

await app.close();
console.log(`all checks passed on ${process.platform}`);
