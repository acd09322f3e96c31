// The manual's guarantees about lost, doubled or disclosed data, and the test files that guard
// them. Each key quotes its page.

/** @type {Record<string, Record<string, string[]>>} */
export const GUARANTEES = {
  "docs/reliability.md": {
    "No accepted task is lost": [
      "test/stores/embedded/crash.long.test.ts",
      "test/stores/etcd/cluster.long.test.ts",
      "test/stores/postgres/durability.long.test.ts",
      "test/stores/postgres/role-settings.long.test.ts",
    ],
    "A task's end is recorded exactly once": [
      "test/system/scenario/dead-worker.long.test.ts",
      "test/system/scenario/lost-replies.long.test.ts",
    ],
    "A worker that has lost a task cannot write to it": [
      "test/features/tasks/progress.test.ts",
      "test/features/workers/lost.test.ts",
      "test/system/scenario/dead-worker.long.test.ts",
    ],
    "A dead worker's tasks run again": [
      "test/features/workers/loss.test.ts",
      "test/system/scenario/dead-worker.long.test.ts",
    ],
    "task begins once": [
      "test/features/fleets/at-most-once.test.ts",
      "test/features/workers/outage.test.ts",
      "test/stores/etcd/outage.long.test.ts",
    ],
    "No task starts early": ["test/features/schedules/delayed.test.ts"],
    "Each run of a schedule creates one task": ["test/features/schedules/ticker.test.ts"],
    "every change arrives once, in order": [
      "test/stores/conformance/embedded.test.ts",
      "test/stores/etcd/watch.long.test.ts",
      "test/stores/postgres/listener.long.test.ts",
    ],
    "A store error says whether its write may have happened": [
      "src/store/resolving-store.test.ts",
      "test/stores/etcd/errors.long.test.ts",
      "test/stores/postgres/durability.long.test.ts",
    ],
    "are never reused for different work": ["test/features/recovery/idempotency-keys.test.ts"],
    "After a failover or restore": [
      "test/features/restores/keys.test.ts",
      "test/stores/postgres/failover.long.test.ts",
    ],
  },
  "SECURITY.md": {
    "Everyone who can write to the store": ["test/stores/etcd/security.long.test.ts"],
    "encrypt them": [
      "test/features/encryption/no-plain-text.long.test.ts",
      "test/features/encryption/rules.test.ts",
    ],
    "grant readers only the views": [
      "test/stores/postgres/hints.test.ts",
      "test/stores/postgres/views.long.test.ts",
    ],
    "requires client certificates": ["test/features/agents/tls.long.test.ts"],
    "show no payloads": ["test/features/telemetry/answers.test.ts"],
    "Visitors of the dashboard and its API": [
      "test/features/cli/dashboard.long.test.ts",
      "test/features/dashboard/login.browser.test.ts",
      "test/features/dashboard/operations.long.test.ts",
      "test/features/dashboard/redaction.long.test.ts",
    ],
    "Your users' browsers": [
      "test/features/dashboard/task-feed.test.ts",
      "test/features/dashboard/task-streams.long.test.ts",
    ],
    "shows their text as text": ["test/features/dashboard/page.browser.test.ts"],
    "no shell interprets the arguments": ["test/features/commands/command.test.ts"],
    "a computed URL reaches no": [
      "test/features/http/http-guard.test.ts",
      "test/features/http/http-redirects.test.ts",
    ],
  },
};
