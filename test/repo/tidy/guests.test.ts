import { expect, test } from "vitest";
import { textOf } from "./files.ts";
import { importsOf, readSources } from "./sources.ts";

/**
 * The heart makes tasks run; its guests show it, watch over it, or are kinds of tasks. What they
 * may use of it stands here, and everything else in it may be renamed, moved or written anew
 * without a look at them.
 */
const HEART = [
  ...["store", "coordination", "task", "broker", "backend"],
  ...["host", "schedule", "worker", "beat", "diagnosis"],
];
const GUESTS = ["ai", "cli", "dashboard", "kinds", "metrics", "otel", "probe", "testing"];

/** The modules of the heart that guests may import, by their folders. */
const OFFERED: Readonly<Record<string, readonly string[]>> = {
  store: [
    "bounded-reads",
    "conformance/index",
    "fresh-reads",
    "inbox",
    "memory/index",
    "open-store",
    "part",
    "passing-store",
    "postgres/sql/install",
    "postgres/url",
    "project-store",
    "range",
    "read-since",
    "repeated-reads",
    "store",
    "store-errors",
    "store-url",
    "views",
  ],
  coordination: [
    "checks/checked-store",
    "each-epoch",
    "follower",
    "session",
    "shared-watch",
    "until-answered",
  ],
  task: [
    "attempts/error-fields",
    "attempts/log",
    "attempts/progress",
    "attempts/redacted-log",
    "changes/actions",
    "codec/codec",
    "codec/coder",
    "codec/encoding-store",
    "codec/user-fields",
    "define/app-definition",
    "define/bindings",
    "define/class-members",
    "define/collecting",
    "define/compiler",
    "define/enqueuer",
    "define/input",
    "define/internal-members",
    "define/limit-options",
    "define/replay",
    "define/run-task",
    "define/steps",
    "define/stream",
    "define/task",
    "define/task-kind",
    "define/task-module",
    "define/variant",
    "enqueue/missing-options",
    "failure",
    "failure-facts",
    "in-handler",
    "keys/call-keys",
    "keys/chat-keys",
    "keys/hook-names",
    "keys/claim-keys",
    "keys/diagnosis-keys",
    "keys/keyspace",
    "keys/names",
    "keys/signal-keys",
    "keys/stat-keys",
    "nodes/acceptances",
    "nodes/callers",
    "nodes/node-names",
    "nodes/node-selector",
    "nodes/nodes",
    "nodes/restored-calls",
    "nodes/search-acceptances",
    "processes/index-fill",
    "processes/index-repair",
    "processes/indexing-store",
    "processes/layout-monitor",
    "processes/layout-upgrade",
    "processes/loss-record",
    "processes/loss-report",
    "query/dead-letter",
    "query/query",
    "query/search",
    "read/as-of",
    "read/current-revision",
    "read/label",
    "read/live-agents",
    "read/live-workers",
    "read/locate-task",
    "read/outline",
    "read/read-statistics",
    "read/summary",
    "read/task-agent",
    "read/task-reader",
    "read/usual-times",
    "read/view",
    "read/without-payloads",
    "read/work-series",
    "read/work-summary",
    "records/current",
    "records/process-records",
    "records/meta",
    "records/state",
    "records/statistics",
    "steps/awaited-children",
    "steps/idempotency-key",
    "steps/step-record",
    "stopped-program",
    "tags",
  ],
  broker: [
    "limits/limit-view",
    "limits/over-budget",
    "moves/accepted-value",
    "nodes/calls",
    "nodes/details",
    "nodes/faults",
    "nodes/judge-node",
    "nodes/list",
    "nodes/reboots",
    "queues/dead-letters",
    "queues/paused-tasks",
    "queues/queue-counts",
    "queues/queue-settings",
    "queues/queue-view",
    "queues/startable",
    "queues/work-view",
    "queues/worker-view",
    "retry/plan",
    "retry/refusal",
    "retry/skipped",
    "why/silent-workers",
    "why/why",
    "why/why-limit",
    "why/why-queue",
  ],
  backend: [
    "task-tree",
    "open-undos",
    "deposited",
    "stream-reader",
    "stream-watch",
    "task-history",
  ],
  host: ["headroom/node-headroom"],
  schedule: ["edit-schedule", "resolve-schedule", "schedule-view"],
  worker: [
    "run/standalone",
    "steps/engine/methods",
    "steps/engine/scope",
    "steps/engine/step",
    "steps/engine/step-state",
    "steps/test-hooks",
    "streams/standalone-streams",
  ],
  beat: ["beat-view", "orphaned-tasks", "stranded-tasks"],
  diagnosis: [
    "availability",
    "codes",
    "etcd",
    "postgres",
    "routine-failures",
    "servers",
    "diagnose",
    "examine",
    "periodic",
    "store-latency",
    "finding",
    "retries",
    "space",
  ],
};

const ADVICE =
  "Ask the app for it (app.tasks, app.queues, app.store), and take public types from " +
  "src/index.ts. If the heart has to tell more, let a module tell it that is offered already; a " +
  "new one goes on the list in test/repo/tidy/guests.test.ts.";

const sources = readSources("src").filter(({ test }) => !test);
const offered = Object.entries(OFFERED).flatMap(([folder, names]) =>
  names.map((name) => `src/${folder}/${name}.ts`),
);

/** What the files of these folders import from the heart. */
function usesOf(folders: readonly string[]) {
  return sources
    .filter(({ path }) => folders.includes(path.split("/")[1] ?? ""))
    .flatMap((source) => importsOf(source).map((each) => ({ ...each, path: source.path })))
    .filter(({ target }) => HEART.some((folder) => target.startsWith(`src/${folder}/`)));
}

test("tidy: guests import from the heart only what it offers them", () => {
  const findings = usesOf(GUESTS)
    .filter(({ target }) => !offered.includes(target))
    .map(({ path, line, target }) => `${path}:${line} imports ${target}`);
  expect(findings, ADVICE).toEqual([]);
});

test("tidy: the heart offers nothing that no guest uses", () => {
  const used = new Set(usesOf(GUESTS).map(({ target }) => target));
  expect(offered.filter((path) => !used.has(path))).toEqual([]);
});

test("tidy: the client takes only public types from the heart", () => {
  // Not from src/index.ts: browsers do not know the types of Node that are behind it.
  const index = sources.filter(({ path }) => path === "src/index.ts");
  const open = new Set(index.flatMap(importsOf).map(({ target }) => target));
  const findings = usesOf(["client"])
    .filter(({ target, value }) => value || !open.has(target))
    .map(({ path, line, target }) => `${path}:${line} imports ${target}`);
  expect(findings).toEqual([]);
});

test("tidy: etask/ai takes only public names from the heart", () => {
  const open = new Set(textOf("src/index.ts").match(/\w+/g));
  const findings = sources
    .filter(({ path }) => path.startsWith("src/ai/"))
    .flatMap(({ path }) => [
      ...textOf(path).matchAll(/import (?:type )?\{([^}]+)\} from "\.\.\/(\w+)\//g),
    ])
    .filter(([, , folder = ""]) => [...HEART, "app"].includes(folder))
    .flatMap(([, names = ""]) => names.match(/\w+/g) ?? [])
    .filter((name) => !open.has(name));
  expect(findings).toEqual([]);
});

test("tidy: etask/bullmq imports only the public entry, and a few modules of the base", () => {
  const findings = sources
    .filter(({ path }) => path.startsWith("src/bullmq/"))
    .flatMap((source) => importsOf(source).map(({ target }) => target))
    .filter((target) => /^src\/(?!bullmq\/|index\.ts$)/.test(target));
  expect(new Set(findings)).toEqual(
    new Set([
      "src/base/async/pending-calls.ts",
      "src/base/events/event-log.ts",
      "src/base/events/events.ts",
      "src/base/first-warning.ts",
      "src/base/non-finite.ts",
      "src/base/process/process-wide.ts",
      "src/base/time/clock.ts",
      "src/base/time/duration.ts",
      "src/base/values/job-names.ts",
      "src/base/values/marks.ts",
      "src/base/values/random.ts",
      "src/task/define/internal-members.ts",
    ]),
  );
});
