/**
 * H5: a task that waits for the one that it replaces is not taken. A producer that sees no Beat
 * leaves the deferral to a worker, so the wait begins with the first deferral or put-off take.
 */
import { isFinal } from "../../src/task/records/state.ts";
import type { HookScene, Move } from "./scene.ts";

interface Wait {
  readonly replaced: string;
  hasBegun: boolean;
  /** The replaced run has ended. A later run for a signal has no key, and is not awaited. */
  hasEnded?: boolean;
}

/** Follows the tasks whose replaced task, or a task below that, has not ended. */
export class ReplacedWaitCheck {
  readonly #scene: HookScene;
  readonly #waits = new Map<string, Wait>();

  constructor(scene: HookScene) {
    this.#scene = scene;
  }

  created(id: string, replaced: string): void {
    if (this.#scene.isActive(replaced)) this.#waits.set(id, { replaced, hasBegun: false });
  }

  moved({ id, from, to, state }: Move): void {
    if (isFinal(to)) {
      for (const [waiter, wait] of this.#waits) {
        if (id === wait.replaced) wait.hasEnded = true;
        if (waiter === id || this.#isOver(wait)) this.#waits.delete(waiter);
      }
    }
    const wait = this.#waits.get(id);
    if (!wait) return;
    if (to === "scheduled" && (state.deferred || from === "running")) wait.hasBegun = true;
    if (to === "running" && wait.hasBegun) {
      this.#scene.fail("H5", id, `it is taken while it waits for ${wait.replaced}`);
    }
  }

  #isOver({ replaced, hasEnded }: Wait): boolean {
    return !(hasEnded ? this.#scene.isActiveBelow(replaced) : this.#scene.isActive(replaced));
  }
}
