/**
 * Decides whether limits allow a task, by counting the tasks in progress. A permit that a worker
 * holds without using it counts only if that worker cannot give it back.
 */
import { fieldsIn } from "../../src/base/values/json.ts";
import type { WatchEvent } from "../../src/store/store.ts";
import { parsePermitKey, semaphoreOf } from "../../src/task/keys/limit-keys.ts";
import type { SpecRecord } from "../../src/task/records/records.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { TaskStep } from "../oracle/task-step.ts";

interface Semaphore {
  /** The tasks that count, each with the worker that lends it a permit, if one does. */
  readonly tasks: Map<string, string | undefined>;
  /** The permits that name no task, each with its worker. */
  readonly lent: Map<string, string>;
}

/** The use of all `running` and `unfinished` limits. */
export class Permits {
  readonly #semaphores = new Map<string, Semaphore>();
  readonly #isResponsive: (worker: string) => boolean;

  constructor(isResponsive: (worker: string) => boolean) {
    this.#isResponsive = isResponsive;
  }

  /** Whether the task's limits have available permits. */
  allow({ id, limits = [] }: SpecRecord): boolean {
    return limits.every((limit) => {
      const { tasks, lent } = this.#semaphore(semaphoreOf(limit));
      if (tasks.has(id)) return true;
      const unusable = Math.max(0, this.#unresponsiveIn(lent) - this.#unresponsiveIn(tasks));
      return tasks.size + unusable < limit.count;
    });
  }

  /** Applies one revision. Returns the semaphores whose limit it exceeds. */
  step(events: readonly WatchEvent[], steps: readonly TaskStep[]): string[] {
    for (const event of events) this.#applyPermit(event);
    for (const step of steps) this.#applyState(step);
    return steps
      .flatMap(({ task }) => task.spec?.limits ?? [])
      .filter((limit) => this.#semaphore(semaphoreOf(limit)).tasks.size > limit.count)
      .map(semaphoreOf);
  }

  #applyPermit(event: WatchEvent): void {
    const permit = parsePermitKey(event.key);
    if (!permit) return;
    const { lent } = this.#semaphore(permit.semaphore);
    const record = event.type === "put" ? fieldsIn(event.entry.value) : undefined;
    if (record && !record.id) lent.set(event.key, String(record.worker));
    else lent.delete(event.key);
  }

  #applyState({ id, next, task }: TaskStep): void {
    for (const limit of task.spec?.limits ?? []) {
      const { tasks } = this.#semaphore(semaphoreOf(limit));
      if (next?.kept && !isFinal(next.state)) tasks.set(id, undefined);
      else if (next?.state === "running")
        tasks.set(id, next.permits?.length ? undefined : next.worker);
      else tasks.delete(id);
    }
  }

  #unresponsiveIn(workers: ReadonlyMap<string, string | undefined>): number {
    return [...workers.values()].filter((id) => id && !this.#isResponsive(id)).length;
  }

  #semaphore(name: string): Semaphore {
    const semaphore = this.#semaphores.get(name) ?? { tasks: new Map(), lent: new Map() };
    this.#semaphores.set(name, semaphore);
    return semaphore;
  }
}
