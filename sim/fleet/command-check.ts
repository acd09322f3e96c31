/** Checks that what an operator is told is true: A9, A13, A15 and A21. */
import type { MemoryStorage } from "../../src/store/memory/index.ts";
import { drainKey } from "../../src/task/keys/node-keys.ts";
import type { TaskView } from "../../src/task/read/view.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";
import { LATE_MS_MAX } from "../network/network.ts";
import type { Journal, OpenTask } from "./journal.ts";
import { callsAgent, isStubbornProgram, namesNode, RETRY_DELAY_MS } from "./tasks.ts";

/** Checks the commands of one world. */
export class CommandCheck {
  readonly #journal: Journal;
  readonly #storage: MemoryStorage;
  /** The tasks that a node had when it was forgotten, and when the operator was told so. */
  readonly #cancelled: (OpenTask & { readonly at: number })[] = [];

  constructor(journal: Journal, storage: MemoryStorage) {
    this.#journal = journal;
    this.#storage = storage;
    journal.events.on("accept", ({ agent, id }) => {
      if (!storage.get(drainKey(agent)) || journal.kindOf(id) === "service") return;
      // If a restore has lost the record of a running method, its agent writes the record again.
      const run = journal.runs.findLast((each) => each.node === agent && each.id === id);
      const isRecordedAgain = run?.isUnrecorded && !run.end && !run.life.dead;
      if (!isRecordedAgain) journal.fail("A9", id, `${agent} is drained`);
    });
    journal.events.on("change", ({ id, next }) => {
      const [, node] = /^Node (\w+) was forgotten/.exec(next?.cancel?.reason ?? "") ?? [];
      const task = { kind: journal.kindOf(id), job: journal.jobOf(id) };
      const isEdited = journal.newInputs.has(task.job?.serial);
      if (node && callsAgent(task.kind) && !isEdited && !namesNode(task, node)) {
        journal.fail("A13", id, `it is cancelled with ${node}, which it does not name`);
      }
    });
    journal.events.on("begin", (run) => {
      if (this.isCancelledByForget(run, run.call.acceptedAt)) {
        journal.fail("A13", run.id, `it begins, although ${run.node} was forgotten with it`);
      }
    });
  }

  /** Runs a drain that waits. When it returns, the node is idle, unless it was resumed. */
  async drain(node: string, command: () => Promise<unknown>): Promise<void> {
    const journal = this.#journal;
    const askedAt = journal.now;
    const isKept = journal.span();
    await command();
    if (!isKept() || !this.#storage.get(drainKey(node))) return;
    for (const run of journal.runs) {
      if (run.node !== node || !journal.isActive(run)) continue;
      // It may have begun while the answer was on its way.
      if (run.kind === "service" && run.call.acceptedAt > askedAt) continue;
      journal.fail("A13", run.id, `it runs, although ${node} is reported as drained`);
    }
  }

  /** Runs a forget. When it returns, the tasks of the node never begin, unless they are kept. */
  async forget(node: string, keepsTasks: boolean, command: () => Promise<unknown>): Promise<void> {
    const journal = this.#journal;
    const tasks = journal.openTasks().filter((task) => namesNode(task, node));
    const isKept = journal.span();
    const request = { node, until: Infinity };
    journal.forgets.add(request);
    try {
      await command();
    } catch (error) {
      request.until = journal.now + LATE_MS_MAX;
      if (/has a live agent|No agent named/.test(String(error))) journal.forgets.delete(request);
      throw error;
    }
    request.until = journal.now;
    if (keepsTasks || !isKept()) return;
    this.#cancelled.push(...tasks.map((task) => ({ ...task, at: journal.now })));
  }

  /** Runs a retry. It warns if it may repeat a program that was told to stop. */
  async retry(task: TaskView, command: () => Promise<{ warnings: readonly string[] }>) {
    const journal = this.#journal;
    const run = journal.runs.findLast(({ id }) => id === task.id);
    const isLast = run?.generation === task.generation && run.isUndisturbed() && !run.isUnrecorded;
    const mayBeDone = isLast && isStubbornProgram(run) && run.signal.aborted && !run.job.fails;
    const isKept = journal.span();
    const { warnings } = await command();
    if (mayBeDone && run.end !== "returned" && isKept() && warnings.length === 0) {
      journal.fail("A21", task.id, "its retry does not warn, although its program may finish");
    }
  }

  /** Whether a forget that returned before `time` had to cancel the task. */
  isCancelledByForget({ id, job, generation }: OpenTask, time: number): boolean {
    return this.#cancelled.some(
      (task) =>
        task.id === id &&
        task.job.serial === job.serial &&
        task.generation === generation &&
        task.at < time,
    );
  }

  /** No task is delayed, so only the delay of a retry, with its jitter, gives a due time. */
  checkDueTime({ id, dueAt }: TaskView): void {
    const ms = Math.round((dueAt?.getTime() ?? 0) - EPOCH_MS - this.#journal.now);
    if (ms > 2 * RETRY_DELAY_MS) this.#journal.fail("A15", id, `it is shown as due in ${ms} ms`);
  }
}
