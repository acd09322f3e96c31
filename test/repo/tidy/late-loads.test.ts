/** A deploy may remove etask's files under a running process; see `src/base/package-folder.ts`. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";

const SOURCE = join(import.meta.dirname, "../../../src");
const IMPORT = /(?<!typeof )\bimport\(/;
const OWN_FILE = /\b(packageRequire|packageFolder|createRequire)[(,]|import\.meta/;

/**
 * Why each file may use the package's files after it was loaded itself. "later" is allowed only
 * where no worker, Beat or agent depends on it, or where a failure ends them.
 */
const LATE_LOADS: Readonly<Record<string, string>> = {
  "app/agents.ts": "later: a caller lists agents",
  "app/alerts/on-demand.ts": "at the start of a worker or Beat, and in the first round of alerts",
  "app/alerts/webhook.ts": "at the start of a worker or Beat, and in the first round of alerts",
  "app/erase/on-demand.ts": "at the start of a worker; later: a caller erases",
  "app/replay/on-demand.ts": "later: a caller replays workflows",
  "base/package-folder.ts": "with the module",
  "base/thread.ts": "later: a failure ends the worker or agent",
  "beat/on-demand.ts": "at the start of a Beat",
  "broker/retry/on-demand.ts": "at the start of a worker; later: a caller retries",
  "broker/why/on-demand.ts": "at the start of a worker; later: a caller asks why",
  "dashboard/assets.ts": "later: a browser asks for the page",
  "diagnosis/etcd.ts": "later: only for doctor",
  "diagnosis/on-demand.ts": "at the start of a Beat",
  "diagnosis/postgres.ts": "later: only for doctor",
  "kinds/command/own-folders.ts": "reads no file",
  "kinds/http/http-client.ts": "with the alerts",
  "kinds/http/undici-parser.ts": "with the alerts, and when an HTTP task is defined",
  "kinds/rpc/grpc-call.ts": "when a gRPC task is defined",
  "store/open-store.ts": "when the store is opened",
  "store/postgres/connection.ts": "once, when the store is opened",
  "store/postgres/tls-options.ts": "once, for the first connection",
  "task/define/compiler.ts": "at the start of a command or runner",
  "task/define/module-tsconfig.ts": "with the user's module",
  "task/define/server-only.ts": "with the user's module",
  "task/define/task-module.ts": "at the start of a command or runner",
  "task/query/on-demand.ts": "at the start of a worker or Beat; later: a caller looks for tasks",
  "worker/isolation/origin-modules.ts": "reads no file",
  "worker/isolation/runner-process.ts": "at the start of a runner",
  "worker/on-demand.ts": "at the start of a worker",
};

/** The code of each module, without comments and strings. A command loads all at its start. */
function modules(): [path: string, code: string][] {
  const paths = readdirSync(SOURCE, { recursive: true, encoding: "utf8" });
  const noCode = /\/\*[\s\S]*?\*\/|(?<![:\\])\/\/.*|"(?:[^"\\\n]|\\.)*"|'[^'\n]*'/g;
  return paths
    .filter((path) => /(?<!\.test|\.d)\.ts$/.test(path) && !path.startsWith("cli/"))
    .map((path) => [path, readFileSync(join(SOURCE, path), "utf8").replace(noCode, "")]);
}

test("late loads: each is listed, and reports a missing module as PACKAGE_REPLACED", () => {
  const late = modules().filter(([, code]) => IMPORT.test(code) || OWN_FILE.test(code));
  expect(late.map(([path]) => path).sort()).toEqual(Object.keys(LATE_LOADS).sort());

  const handled = /new OnDemand\([^;]*;|import\(\)\.catch\(\s*(throwReplaced|throwUnloadable)\b/g;
  const bare = late.filter(([, code]) => IMPORT.test(code.replace(handled, "")));
  // These load libraries and users' modules, or run in a process that has just started.
  expect(bare.map(([path]) => path).sort()).toEqual([
    "kinds/http/http-client.ts",
    "task/define/compiler.ts",
    "task/define/task-module.ts",
    "worker/isolation/runner-process.ts",
  ]);
});
