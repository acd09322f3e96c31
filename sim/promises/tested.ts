/**
 * The promises that no rule of `manual.ts` judges. Each has a page below `docs/`, words of that
 * page, a test file, and words of the name of its test. `test/system/sim/promises.test.ts` checks
 * that all are still there.
 */

type Tested = readonly [page: string, words: string, file: string, test: string];

/** The promises of the manual that a named test keeps. */
export const TESTED: readonly Tested[] = [
  [
    "reliability.md",
    "the task is on disk",
    "test/stores/postgres/durability.long.test.ts",
    "a crash loses nothing that anybody saw",
  ],
  [
    "reliability.md",
    "the task is on disk",
    "test/stores/embedded/crash.long.test.ts",
    "holds what was said to be on disk",
  ],
  [
    "reliability.md",
    "A worker that has lost a task cannot write to it",
    "test/features/results/backend.test.ts",
    "of a stale attempt or an unknown task is refused",
  ],
  [
    "reliability.md",
    "A dead worker's tasks run again",
    "test/features/workers/loss.test.ts",
    "another worker alone puts back what a lost one had",
  ],
  [
    "reliability.md",
    "A store error says whether its write may have happened",
    "src/store/resolving-store.test.ts",
    "applied is unknown if any try was",
  ],
  [
    "reliability.md",
    "handlers run through any outage that is shorter",
    "test/features/workers/loss.test.ts",
    "an outage shorter than the lease's time is survived",
  ],
  [
    "reliability.md",
    "it aborts its handlers shortly before the lease expires",
    "test/features/workers/loss.test.ts",
    "for most of the lease's time counts as lost",
  ],
  [
    "reliability.md",
    "releases its lease at once",
    "test/features/workers/exit.long.test.ts",
    "tasks and permits return, as a crash",
  ],
  [
    "edge-cases/operating.md",
    "Somebody deletes a worker's key",
    "test/stores/postgres/deleted-keys.long.test.ts",
    "a busy worker aborts its handler",
  ],
  [
    "reliability.md",
    "The key stays",
    "test/features/recovery/idempotency-keys.test.ts",
    "a task keeps its key until its input changes",
  ],
  [
    "reliability.md",
    "The key is new",
    "test/features/restores/keys.test.ts",
    "a reused id give new keys",
  ],
  [
    "reliability.md",
    "They and their steps get their old keys",
    "test/features/restores/keys.test.ts",
    "keep their keys at any depth",
  ],
  [
    "reliability.md",
    "jumps ahead by over a minute steps down",
    "test/features/schedules/clock-doubt.long.test.ts",
    "leaps ahead gives way to another one",
  ],
  [
    "reliability.md",
    "each with the command that corrects it",
    "test/features/cli/doctor-clocks.test.ts",
    "its commands correct a schedule and a pause",
  ],
  [
    "edge-cases/operating.md",
    "etask notices a lost watch event",
    "src/coordination/checks/checked-store.test.ts",
    "notices a lost event within its period",
  ],
  [
    "edge-cases/tasks.md",
    "with `atMostOnce` keep running instead",
    "test/features/fleets/outage.long.test.ts",
    "only their permits are freed",
  ],
  [
    "edge-cases/tasks.md",
    "outage while the handler runs. | The task keeps its places in limits",
    "test/features/fleets/outage.long.test.ts",
    "only their permits are freed",
  ],
  [
    "edge-cases/tasks.md",
    "The hook runs after the undos",
    "test/features/hooks/on-failed.test.ts",
    "runs after the undos",
  ],
  [
    "edge-cases/tasks.md",
    "whose hook has not finished. | The hook is cancelled",
    "test/features/hooks/on-failed.test.ts",
    "a retry cancels a waiting hook",
  ],
  [
    "guides/fan-out.md",
    "One failed part of a `group` cancels the others",
    "test/features/fan-out/failed-parts.test.ts",
    "a failed part cancels the others",
  ],
  [
    "guides/limits.md",
    "A real cost of 1,000 gives 2,000 back at once",
    "test/features/limits/budgets.long.test.ts",
    "a lower real cost frees the difference",
  ],
  [
    "guides/queues.md",
    "waits until none of its tasks is running",
    "test/features/queues/queue-settings.test.ts",
    "waits until nothing of the queue runs",
  ],
  [
    "guides/queues.md",
    "removes the pending tasks",
    "test/features/queues/purge.test.ts",
    "removes what waits, leaves what runs",
  ],
  [
    "guides/recovery.md",
    "With another input, a workflow starts from the beginning",
    "test/features/recovery/another-input.test.ts",
    "retried with one begins anew",
  ],
  [
    "guides/scheduling.md",
    "A run is **missed** if it is more than 10 s late",
    "test/features/schedules/ticker.test.ts",
    "the policy says which are made up for",
  ],
  [
    "guides/secrets.md",
    "| encrypted | plain | |---|---| | inputs and results",
    "test/features/encryption/no-plain-text.long.test.ts",
    "has no user data as plain text",
  ],
  [
    "guides/signals.md",
    "`complete` resolves once the worker has accepted it",
    "test/features/callbacks/rules.test.ts",
    "one of many valid ones completes it",
  ],
  [
    "guides/streams.md",
    "It stays correct after a page reload",
    "test/features/streams/rules.test.ts",
    "a reader resumes after any event",
  ],
  [
    "guides/tags.md",
    "removes the tasks with their steps, signals and logs",
    "test/features/tags/erase.test.ts",
    "nothing of the tenant remains in the store",
  ],
  [
    "guides/transactional-steps.md",
    "may run more than once, but only one run commits",
    "test/stores/postgres/libraries.long.test.ts",
    "a transactional step commits once",
  ],
  [
    "guides/transactions.md",
    "An open transaction holds up no other task",
    "test/stores/postgres/transactions.long.test.ts",
    "an open transaction holds up nobody",
  ],
  [
    "guides/transactions.md",
    "A committed request comes before later calls",
    "test/stores/postgres/transactions.long.test.ts",
    "later calls count a committed task at once",
  ],
  [
    "guides/undo.md",
    "the other undos still run",
    "test/features/undo/undo.test.ts",
    "one that fails is loud, the others run",
  ],
  [
    "edge-cases/workflows.md",
    "have undos or `onFailed` hooks. | None of them starts any more",
    "test/features/undo/no-undo-operations.test.ts",
    "leaves no undo, hook or child to run",
  ],
  [
    "guides/unique.md",
    "The new task waits until the old one has stopped",
    "test/features/unique/replace-zombies.test.ts",
    "the successor waits for it",
  ],
];
