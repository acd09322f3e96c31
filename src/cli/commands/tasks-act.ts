/**
 * The help texts, examples and output of the commands that change tasks. Their flags and behaviour
 * come from the operations of the same names, such as `tasks.cancel`.
 *
 * `changeCommand` builds one command from two operations: `tasks.cancel` runs when the user gives
 * ids, and `tasks.cancelMany` when the user gives a filter.
 */

import { InvalidOptionsError } from "../../base/errors.ts";
import type {
  CancelOptions,
  CancelReceipt,
  ManualRetryOptions,
  ManualRetryReceipt,
  ResolveReceipt,
} from "../../index.ts";
import { requireQueue } from "../../task/keys/names.ts";
import { acceptMatching } from "../accept-matching.ts";
import { changeCommand } from "../many-tasks.ts";
import type { Presentations } from "../operation-commands.ts";
import { performPlanned, YES_FLAG } from "../planned-change.ts";
import { retryMatching } from "../retry-matching.ts";
import { timeText } from "../schedule-text.ts";

const CANCEL_NOTES = `
A waiting task is cancelled immediately. For a running task, the request is stored and its worker
signals the handler; after the grace period the task is cancelled regardless. If the handler
finishes first, its outcome stands. Cancelling a cancelled or finished task is not an error.

A cancelled workflow first undoes its finished steps. --no-undo ends it at once instead, with all
tasks and hooks below it, even if it is paused or already being undone. What its steps have done
stays in place; "etask tasks tree ID" shows the undos that did not run.
`;

const EDIT_NOTES = `
Running and finished tasks cannot be edited.

With filters instead of ids, edits every matching task. --from-queue filters by queue;
--queue sets the new queue.
`;

const RETRY_NOTES = `
With ids, retries those tasks, whatever their final state. Without ids, retries the failed tasks
that match all filters, or every failed task with --all; --state selects other final states. Steps
are retried with their parent task. A retry is a new generation of the same task: its attempts and
timeouts are reset, and its history is kept. With the id of a workflow that has not ended, its steps
that wait in a backoff are tried now. A task that was cancelled before its start time keeps that
time, unless you pass --in or --at.

With ids, the plan is printed first: the steps that run again, those that are kept, warnings, and
cautions about work that may be done already. --dry-run prints only the plan. If it has warnings or
cautions, a terminal asks, and a script is refused. With filters, such tasks are skipped and named,
and the exit code is 1, unless --skip-warnings or --skip-cautions says that you expect this. Work
that may be done already can be forced only by id.

A loop numbers its steps: send, send#2, send#3. "--from send" starts at the first use.
"--rerun send" selects every use that can run again, and "--rerun 'send#1'" only the first.

--accept-code lets a workflow that is paused by a divergence continue with the present code. With
filters, it selects only such workflows. It first prints the requested step, the recorded one and
the undos that may be lost, and a terminal asks. Recorded results stay, and nothing is undone.

--note records why you retry; --reason selects tasks by why they failed.
`;

const REMOVE_NOTES = `
Filters and --all remove only finished tasks, unless --state names others, as in
"--state pending scheduled". Running tasks cannot be removed.
`;

const RESOLVE_NOTES = `
Use it when you have checked that the work was done, or to continue without it. With --step, or
with the id of a child task, the workflow resumes as after a retry. Only the failure that ended it
can be resolved, and only if that step was not undone. In a loop, add its number: --step 'send#3'.

A task or step that waits in a paused queue can be resolved too, and then never runs.
`;

/** The commands by operation. `false` means that the operation gets no command of its own. */
export const CHANGE_COMMANDS: Presentations = {
  cancelMany: false,
  editMany: false,
  retryMany: false,
  removeMany: false,
  cancel: changeCommand("tasks.cancel", {
    done: "cancelled",
    notes: CANCEL_NOTES,
    examples: [
      "ticket-81 --reason 'disk was replaced' --by anna --grace 30s",
      "--queue mail --name newsletter --dry-run",
      "order-7 --no-undo --reason 'refunded by hand'",
    ],
    render: ({ output }, receipt: CancelReceipt, options: CancelOptions) =>
      output.line(`${receipt.id} ${outcomeText(receipt, options)}`),
  }),
  edit: changeCommand("tasks.edit", {
    done: "changed",
    notes: EDIT_NOTES,
    examples: [
      `ticket-81 --input '{"device":"/dev/sdc"}' --priority 9`,
      "ticket-81 --in 2h",
      "--from-queue mail --state scheduled --in 0",
      "ticket-81 --at 2030-01-31T09:00:00Z --queue slow",
    ],
    filterFlags: { queue: "--from-queue" },
    check: ({ by: _by, reason: _reason, ...change }) => {
      if (Object.keys(change).length > 0) return;
      throw new InvalidOptionsError(
        "Nothing to change: pass --input, --queue, --priority, --in or --at.",
      );
    },
    render: ({ output }, { id }: { id: string }) => output.line(`${id} changed`),
  }),
  retry: changeCommand("tasks.retry", {
    done: "retried",
    notes: RETRY_NOTES,
    examples: [
      `ticket-81 --input '{"device":"/dev/sdc"}'`,
      "order-7 --dry-run",
      "order-7 --from ship",
      "--name order --accept-code --dry-run",
      "--queue mail --error TimeoutError --limit 1000 --dry-run",
      "--state failed expired --since 2h",
    ],
    flags: { queue: "--to-queue", reason: "--note", ...YES_FLAG },
    check: ({ queue }) => void (queue !== undefined && requireQueue(queue, "--to-queue")),
    many: async (run) => {
      const { acceptCode, ifDivergence, force, ...change } = Object(run.input.change);
      const flag = ["from", "rerun"].find((name) => name in change);
      if (flag !== undefined) {
        throw new InvalidOptionsError(
          `--${flag} requires task ids, because steps differ between tasks.`,
        );
      }
      const input = { ...run.input, change, acceptCode, ifDivergence, force };
      return (acceptCode ? acceptMatching : retryMatching)({ ...run, input });
    },
    render: (
      { output },
      { id, generation, dueAt }: ManualRetryReceipt,
      { change }: { change: ManualRetryOptions },
    ) => {
      if (change.acceptCode) return output.line(`${id} will continue with the present code`);
      const when = dueAt ? ` at ${timeText(dueAt)}` : "";
      output.line(`${id} will run again as generation ${generation}${when}`);
    },
  }),
  resolve: {
    notes: RESOLVE_NOTES,
    examples: [
      `payout-12 --result '{"transfer":"tr_81"}' --reason 'the bank shows it'`,
      `order-7 --step charge --result '{"id":"ch_81"}' --dry-run`,
    ],
    flags: YES_FLAG,
    act: (run) =>
      performPlanned(run, "tasks.resolve", run.input, ({ output }, done: ResolveReceipt) =>
        output.line(`${done.id} resolved${done.resumed ? `; ${done.resumed} resumes` : ""}`),
      ),
  },
  remove: changeCommand("tasks.remove", {
    done: "removed",
    notes: REMOVE_NOTES,
    examples: ["node-7/01J1RXAMZZ8M0S2T0V7Y6C2W5N", "--state failed --until 7d --dry-run"],
    render: ({ output }, { id }: { id: string }) => output.line(`${id} removed`),
  }),
};

function outcomeText({ outcome, state }: CancelReceipt, { undo }: CancelOptions): string {
  switch (outcome) {
    case "cancelled":
      if (undo === false) return "cancelled without undos";
      return state === "failed" ? "has failed without running its undos" : "cancelled";
    case "requested":
      return state === "running"
        ? "is running; cancellation requested"
        : "will be cancelled once its steps are undone";
    case "already-requested":
      return `is ${state}; cancellation was already requested, nothing changed`;
    case "ended":
      if (undo === false) return `has already finished (${state}); any open steps were cancelled`;
      return `has already finished (${state}); nothing changed`;
  }
}
