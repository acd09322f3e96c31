/** Checks the resolve of a task in a paused queue, and the retry of a step in a backoff. */
import { isEtaskError } from "../../src/base/errors.ts";
import type { TaskStep } from "../oracle/task-step.ts";
import type { Scene } from "./scene.ts";
import type { Work } from "./tasks.ts";

/** Far less than a backoff. */
const TRIED_MS_MAX = 300;

/** O6 and O7. */
export class RepairCheck {
  readonly #scene: Scene;
  /** The workflows that were retried in a backoff, until their step begins or they are stopped. */
  readonly #due = new Map<string, object>();
  readonly #resolved = new Set<string>();
  /** A retry of the task itself runs it again even after a success. */
  readonly #retried = new Set<string>();

  constructor(scene: Scene) {
    this.#scene = scene;
  }

  /** Whether a workflow sleeps until the next try of a function. */
  isInBackoff(id: string): boolean {
    return this.#scene.stateOf(id)?.asleep?.failing !== undefined;
  }

  step(moves: readonly TaskStep[]): void {
    for (const { id, before, next } of moves) {
      if (next?.resolved) this.#resolved.add(id);
      else if (next && before?.resolved && !this.#retried.has(id)) {
        this.#scene.fail("O6", id, `it is ${next.state} after it was resolved`);
      }
      if (before?.undo !== next?.undo || next?.pausedAt !== undefined) this.#due.delete(id);
    }
  }

  begins({ ctx }: Work): void {
    if (this.#due.delete(ctx.id)) this.#scene.count("backoff cut short");
  }

  /** Surrounds the resolve of a task that waits in the paused queue. */
  async resolves(id: string, resolve: () => Promise<unknown>): Promise<void> {
    const scene = this.#scene;
    await this.#expectAccepted("O6", id, resolve);
    scene.count("resolve in a paused queue");
    if (!this.#resolved.has(id)) scene.fail("O6", id, "its resolve is not recorded");
  }

  /** Surrounds any retry without options. */
  async retries(id: string, retry: () => Promise<unknown>): Promise<unknown> {
    const scene = this.#scene;
    this.#retried.add(id);
    if (!this.isInBackoff(id)) return retry();
    const call = { at: scene.now };
    this.#due.set(id, call);
    await this.#expectAccepted("O7", id, retry);
    return scene.network.scheduler.after(TRIED_MS_MAX, () => {
      // A later retry has its own time.
      if (this.#due.get(id) !== call) return;
      if (!this.#due.delete(id) || !this.isInBackoff(id) || scene.isExcused("O7", call.at)) return;
      scene.fail("O7", id, "it sleeps again after its retry, and has not tried its step");
    });
  }

  /** A refusal needs a reason: a fault, a change meanwhile, or a workflow above that is ending. */
  async #expectAccepted(invariant: "O6" | "O7", id: string, call: () => Promise<unknown>) {
    const scene = this.#scene;
    const [root = id] = id.split("/");
    const revisions = () => [id, root].map((each) => scene.history.tasks.get(each)?.stateRevision);
    const before = revisions().join();
    const calledAt = scene.now;
    try {
      await call();
    } catch (error) {
      const goesOn = root === id || scene.situationOf(root) === "asleep";
      const isUnchanged = goesOn && revisions().join() === before;
      if (isUnchanged && isEtaskError(error) && !scene.isExcused(invariant, calledAt)) {
        scene.fail(invariant, id, `the call is refused: ${error.message}`);
      }
      this.#due.delete(id);
      throw error;
    }
  }
}
