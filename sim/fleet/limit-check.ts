/** Checks limits by the methods that run and the nodes that are down: A4, A11 and A14. */
import type { TaskStep } from "../oracle/task-step.ts";
import type { Job } from "./job.ts";
import type { Journal, MethodRun } from "./journal.ts";
import { rackOf } from "./tasks.ts";

interface Limit {
  readonly kinds: readonly string[];
  readonly max: number;
  readonly key?: (job: Job) => string;
}

/** How many methods may run at once. */
const METHOD_LIMITS: readonly Limit[] = [
  { kinds: ["work", "format", "timed"], max: 2 },
  { kinds: ["wipe"], max: 1, key: ({ node }) => node },
];

/** How many nodes may be down at once. An `upgrade` counts under the limit of its workflow. */
const REBOOT_LIMITS: readonly Limit[] = [
  { kinds: ["reboot"], max: 1 },
  { kinds: ["upgrade"], max: 1, key: rackOf },
];

/** Checks the limits of one world. */
export class FleetLimitCheck {
  readonly #journal: Journal;
  /** The workflows that were waiting for the permit of a sibling when that failed. */
  readonly #stopped = new Map<string, { readonly rollout: string; readonly generation: number }>();

  constructor(journal: Journal) {
    this.#journal = journal;
    journal.events.on("begin", (run) => {
      this.#checkMethods(run);
      this.#checkSibling(run);
    });
    journal.events.on("reboot", (run) => this.#checkReboots(run));
    journal.events.on("change", (step) => {
      if (step.next?.state !== "failed") return;
      this.#checkDeadline(step);
      this.#stopSiblings(step);
    });
  }

  #checkMethods(run: MethodRun): void {
    const journal = this.#journal;
    const active = journal.runs.filter((other) => journal.isActive(other));
    const holders = journal.isActive(run) && holdersIfFull(METHOD_LIMITS, run, active);
    if (!holders) return;
    const isEdited = [run, ...holders].some(({ job }) => journal.newInputs.has(job.serial));
    journal.fail(isEdited ? "A14" : "A4", run.id, `it begins beside ${idsOf(holders)}`);
  }

  #checkReboots(run: MethodRun): void {
    const journal = this.#journal;
    const down = [...journal.down.values()].filter((other) => !journal.isForgotten(other));
    const holders = !journal.isForgotten(run) && holdersIfFull(REBOOT_LIMITS, run, down);
    if (!holders) return;
    journal.fail("A11", run.id, `it reboots while the node of ${idsOf(holders)} is down`);
  }

  #checkDeadline({ id, next }: TaskStep): void {
    const journal = this.#journal;
    const run = journal.runs.findLast((each) => each.id === id);
    if (next?.error?.code !== "AGENT_NOT_BACK" || !run || journal.isForgotten(run)) return;
    const earlyMs = Math.floor(run.call.acceptedAt + run.job.withinMs - journal.now);
    if (earlyMs > 0) journal.fail("A11", id, `it gives up on its node ${earlyMs} ms early`);
  }

  #stopSiblings({ id, task }: TaskStep): void {
    const journal = this.#journal;
    const rollout = task.spec?.parent?.id;
    if (!rollout || journal.kindOf(id) !== "renew") return;
    // A task from before a manual retry stops no map: the retry runs it again.
    if (task.spec?.parent?.generation !== journal.generationOf(rollout)) return;
    for (const [sibling, { spec, state }] of journal.history.tasks) {
      if (spec?.parent?.id !== rollout || state?.attempt) continue;
      if (rackOf(journal.jobOf(sibling)) !== rackOf(journal.jobOf(id))) continue;
      this.#stopped.set(sibling, { rollout, generation: journal.generationOf(rollout) });
    }
  }

  #checkSibling({ id }: MethodRun): void {
    const journal = this.#journal;
    const stopped = this.#stopped.get(journal.history.tasks.get(id)?.spec?.parent?.id ?? "");
    if (stopped && stopped.generation === journal.generationOf(stopped.rollout)) {
      journal.fail("A11", id, "it begins with the permit of a failure that has stopped its map");
    }
  }
}

/** Those of `others` that count under the limit of a run, if they leave no permit for it. */
function holdersIfFull(limits: readonly Limit[], run: MethodRun, others: readonly MethodRun[]) {
  const limit = limits.find(({ kinds }) => kinds.includes(run.kind));
  if (!limit) return undefined;
  const holders = others.filter(
    ({ kind, job }) => limit.kinds.includes(kind) && limit.key?.(job) === limit.key?.(run.job),
  );
  return holders.length >= limit.max ? holders : undefined;
}

function idsOf(runs: readonly MethodRun[]): string {
  return runs.map(({ id }) => id).join(", ");
}
