/**
 * Sorts the test files by kind: checks run with `npm run check`, quick tests with `npm test`, and
 * all others with `npm test -- --all`. scripts/tests/ci-set.mjs chooses those for CI.
 */
import { readdirSync, readFileSync } from "node:fs";

const ROOT = new URL("..", import.meta.url);

/** They read the sources or the manual, and run none of it. */
const CHECKING = /^test\/repo\/(tidy\/|docs\/(manual|contents|skill)\.)/;
const UNIT_OR_FEATURE = /^(src|test\/features)\//;
/** Features whose tests need processes or sockets. Only their smoke tests are quick. */
const NOT_IN_MEMORY = /^test\/features\/(agents|ai|cli|commands|dashboard|grpc|http|isolation)\//;

const SMOKE = [
  // The stores. The first two run the example of Concepts, embedded and on etcd.
  "test/repo/demo/model.test.ts",
  "test/repo/demo/model-on-etcd.test.ts",
  "test/stores/postgres/first.test.ts",
  "test/stores/postgres/password-context.test.ts",
  "test/features/agents/routing.test.ts",
  "test/features/ai/first.test.ts",
  "test/features/cli/global-options.test.ts",
  "test/features/cli/queues.test.ts",
  "test/features/cli/retry-limit.test.ts",
  "test/features/cli/retry-refusal.test.ts",
  "test/features/commands/command.test.ts",
  "test/features/dashboard/acts.test.ts",
  "test/features/dashboard/outcomes.test.ts",
  "test/features/dashboard/page.test.ts",
  "test/features/dashboard/pinned.test.ts",
  "test/features/dashboard/refusal.test.ts",
  "test/features/dashboard/task-feed.test.ts",
  "test/features/grpc/grpc-task.test.ts",
  "test/features/http/http.test.ts",
  "test/features/http/own-fetch.test.ts",
  "test/features/isolation/locations.test.ts",
  "test/repo/platforms/simulated.test.ts",
];

function kindOf(path: string) {
  if (path.endsWith(".browser.test.ts")) return "browser";
  if (path.endsWith(".long.test.ts")) return "long";
  if (CHECKING.test(path)) return "check";
  if (SMOKE.includes(path)) return "quick";
  return UNIT_OR_FEATURE.test(path) && !NOT_IN_MEMORY.test(path) ? "quick" : "long";
}

function testFilesIn(folder: string): string[] {
  return readdirSync(new URL(folder, ROOT), { withFileTypes: true }).flatMap((entry) => {
    const path = `${folder}/${entry.name}`;
    if (entry.isDirectory()) return entry.name === "node_modules" ? [] : testFilesIn(path);
    return path.endsWith(".test.ts") ? [path] : [];
  });
}

const FILES = ["src", "test"].flatMap(testFilesIn);

const gone = SMOKE.find((path) => !FILES.includes(path));
if (gone) throw new Error(`The smoke test ${gone} does not exist. Name another in test/kinds.ts.`);

export const CHECKS = FILES.filter((path) => kindOf(path) === "check");
export const QUICK = FILES.filter((path) => kindOf(path) === "quick");
export const LONG = FILES.filter((path) => kindOf(path) === "long");
export const BROWSER = FILES.filter((path) => kindOf(path) === "browser");

/** Quick files in which some tests have the tag `long`. The long run has only those tests. */
export const TAGGED = QUICK.filter((path) =>
  /tags:\s*\[?"long"/.test(readFileSync(new URL(path, ROOT), "utf8")),
);
