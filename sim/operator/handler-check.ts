/** Checks that the code of a task that was ended is told to stop, and keeps its permits. */
import { fieldsIn } from "../../src/base/values/json.ts";
import type { TaskStep } from "../oracle/task-step.ts";
import type { Scene } from "./scene.ts";
import type { Work } from "./tasks.ts";

const TOLD_MS_MAX = 50;

/** O5. */
export class HandlerCheck {
  readonly #scene: Scene;
  readonly #running = new Set<Work>();
  /** The moves that have ended running tasks. */
  readonly #ends: TaskStep[] = [];

  constructor(scene: Scene) {
    this.#scene = scene;
  }

  begins(work: Work): Disposable {
    this.#running.add(work);
    return { [Symbol.dispose]: () => this.#running.delete(work) };
  }

  step(moves: readonly TaskStep[]): void {
    const { network } = this.#scene;
    for (const move of moves) {
      if (move.before?.state !== "running" || move.next?.cancel?.undo !== false) continue;
      this.#ends.push(move);
      network.scheduler.after(TOLD_MS_MAX, () => this.#checkTold(move));
    }
    for (const end of this.#ends) this.#checkPermits(end);
  }

  #stillRunning({ id, revision }: TaskStep): Work[] {
    const all = [...this.#running].filter(({ process }) => !process.dead);
    return all.filter(({ ctx }) => ctx.id === id && ctx.fence < revision);
  }

  #checkTold(end: TaskStep): void {
    for (const { is, signal } of this.#stillRunning(end)) {
      this.#scene.count(`${is} outlasts its task`);
      if (signal.aborted || this.#scene.isExcused("O5", this.#scene.now - TOLD_MS_MAX)) continue;
      this.#scene.fail("O5", end.id, `its ${is} is not told to stop`);
    }
  }

  #checkPermits(end: TaskStep): void {
    const { history, network } = this.#scene;
    const { worker = "", permits = [] } = end.before ?? {};
    const runs = this.#stillRunning(end).some(({ ctx }) => ctx.fence === end.beforeRevision);
    if (!runs || !history.isAlive(worker)) return;
    for (const key of permits) {
      const permit = network.storage.get(key);
      if (permit && fieldsIn(permit.value).id === end.id) continue;
      this.#scene.fail("O5", end.id, `its handler still runs, but has lost ${key}`);
    }
  }
}
