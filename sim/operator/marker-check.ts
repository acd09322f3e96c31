/** Checks that a cancel without undos ends its task and all below it, and what a parent sees. */
import type { Revision, WatchBatch } from "../../src/store/store.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import type { CancelReceipt } from "../../src/task/define/control.ts";
import { StepFailedError } from "../../src/task/define/steps.ts";
import { noUndoKey, ownerInKey } from "../../src/task/keys/step-keys.ts";
import { hookOfEnd } from "../../src/task/records/current.ts";
import { isFinal } from "../../src/task/records/state.ts";
import { currentKey } from "../../src/task/steps/forgotten-steps.ts";
import type { TaskStep } from "../oracle/task-step.ts";
import type { Scene } from "./scene.ts";

/** The commit of a cancel without undos. */
export interface Marker {
  readonly top: string;
  readonly revision: Revision;
  readonly at: number;
}

/**
 * A run of a task that was open at a no-undo marker, or a hook that its failure has started since.
 */
interface MarkedRun {
  readonly id: string;
  readonly marker: Marker;
  endedAt?: Revision;
}

/** O1 and O4. */
export class MarkerCheck {
  readonly #scene: Scene;
  readonly #runs: MarkedRun[] = [];

  constructor(scene: Scene) {
    this.#scene = scene;
  }

  /** The first marker on or above the run to which an attempt belongs. */
  markerOf({ id, fence }: Pick<TaskContext, "id" | "fence">): Marker | undefined {
    return this.#runs.find((run) => run.id === id && fence <= (run.endedAt ?? fence))?.marker;
  }

  step({ revision, events }: WatchBatch, moves: readonly TaskStep[]): void {
    const scene = this.#scene;
    const at = scene.network.scheduler.now;
    const ended = moves.filter(({ next }) => next?.cancel?.undo === false).map(({ id }) => id);
    const marked = events
      .filter(({ type, key }) => type === "put" && key === noUndoKey(ownerInKey(key)))
      .map(({ key }) => ownerInKey(key));
    for (const top of new Set([...ended, ...marked])) {
      scene.tell(top, "is marked");
      const ids = [...(ended.includes(top) ? [top] : []), ...scene.openBelow(top)];
      for (const id of ids) {
        if (!this.#openRun(id)) this.#runs.push({ id, marker: { top, revision, at } });
      }
    }
    for (const { id, next } of moves) {
      const run = this.#openRun(id);
      if (!run || (next && !isFinal(next.state))) continue;
      run.endedAt = revision;
      const hook = hookOfEnd(next);
      if (hook) this.#runs.push({ id: hook, marker: run.marker });
    }
  }

  /** Surrounds a cancel without undos. */
  async ends(id: string, cancel: () => Promise<CancelReceipt>): Promise<void> {
    const scene = this.#scene;
    const { tasks } = scene.history;
    const before = [id, ...scene.openBelow(id)].filter((each) => scene.isOpen(each));
    const revisions = before.map((each) => tasks.get(each)?.stateRevision);
    const calledAt = scene.now;
    const { outcome, state, revision } = await cancel();
    scene.tell(id, `has the receipt ${outcome} of revision ${revision}`);
    const isRecorded = this.#runs.some((run) => run.id === id && run.endedAt === revision);
    if (outcome !== "ended" && !(state === "cancelled" && isRecorded)) {
      scene.fail("O1", id, `its cancel has answered ${outcome}, but has not ended it`);
    }
    for (const [at, each] of before.entries()) {
      const isUntouched = scene.isOpen(each) && tasks.get(each)?.stateRevision === revisions[at];
      const isLeft = isUntouched || this.#openRun(each)?.marker.revision === revision;
      // Under faults the caller may leave the rest to the Beat.
      if (!isLeft || scene.isExcused("O1", calledAt)) continue;
      scene.fail("O1", id, `its cancel has returned, and ${each} has not ended`);
    }
  }

  /** A workflow has received the result of a child, or an error. */
  receives({ id, fence }: TaskContext, step: string, error: unknown): void {
    const { tasks } = this.#scene.history;
    const { spec } = tasks.get(id) ?? {};
    const child = spec && tasks.get(`${id}/${currentKey(spec, step)}`);
    if (child?.state?.cancel?.undo !== false || child.stateRevision > fence) return;
    // Any other error stops the handler itself.
    if (error !== undefined && !(error instanceof StepFailedError)) return;
    this.#scene.count("parent sees a cancel");
    if ((error?.cause as { code?: string } | undefined)?.code === "TASK_CANCELLED") return;
    this.#scene.fail("O4", id, `its step ${step} was cancelled, but it got ${error ?? "a result"}`);
  }

  #openRun(id: string): MarkedRun | undefined {
    return this.#runs.find((run) => run.id === id && run.endedAt === undefined);
  }
}
