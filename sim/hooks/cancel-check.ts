/** H3: a hook is cancelled only if its failure was taken back, and never by its own call. */
import type { Revision } from "../../src/store/store.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { HookScene, Move } from "./scene.ts";

interface Failure {
  readonly task: string;
  /** The tasks above it whose current round it belongs to. */
  readonly within: Set<string>;
  isTakenBack: boolean;
  cancelledAt?: Revision;
  /** The revision at which the hook has retried or resolved its own task. */
  calledAt?: Revision;
}

/** Follows what becomes of each failure that has a hook. */
export class CancelCheck {
  readonly #scene: HookScene;
  readonly #failures = new Map<string, Failure>();

  constructor(scene: HookScene) {
    this.#scene = scene;
  }

  created(hook: string, task: string): void {
    const above = this.#scene.above(task).filter(({ isForgotten }) => !isForgotten);
    const within = new Set(above.map(({ id }) => id));
    // A task may fail after its step was forgotten. The history does not tell by what.
    const isTakenBack = within.size < this.#scene.above(task).length;
    this.#failures.set(hook, { task, within, isTakenBack });
  }

  moved({ id, from, to, before, spec }: Move): void {
    const isNewRound = (spec?.round ?? 1) > (before?.round ?? 1);
    const startsOver = isNewRound && spec?.newInputs === before?.newInputs;
    const runsAgain = from !== undefined && isFinal(from) && from !== to;
    for (const failure of this.#failures.values()) {
      if (failure.task === id && runsAgain) failure.isTakenBack = true;
      if (startsOver) failure.within.delete(id);
      else if (failure.within.has(id) && (runsAgain || isNewRound)) failure.isTakenBack = true;
    }
  }

  /** Called when etask itself cancels a task. */
  cancelled(hook: string, revision: Revision): void {
    const failure = this.#failures.get(hook);
    if (!failure) return;
    failure.cancelledAt ??= revision;
    if (!failure.isTakenBack) {
      this.#scene.fail("H3", hook, `it is cancelled although ${failure.task} stays failed`);
    }
    this.#checkOwnCall(hook, failure);
  }

  /** Called when a hook has retried or resolved its own task at this revision. */
  called(hook: string, revision: Revision): void {
    const failure = this.#failures.get(hook);
    if (!failure) return;
    failure.calledAt ??= revision;
    this.#checkOwnCall(hook, failure);
  }

  #checkOwnCall(hook: string, { calledAt, cancelledAt }: Failure): void {
    if (calledAt === undefined || cancelledAt !== calledAt) return;
    this.#scene.fail("H3", hook, "it is cancelled by its own call");
  }
}
