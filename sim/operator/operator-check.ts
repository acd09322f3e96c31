/** Hands the store's history and the handlers' reports to the checks. */
import type { WatchBatch } from "../../src/store/store.ts";
import type { TaskContext } from "../../src/task/define/context.ts";
import { isFinal } from "../../src/task/records/state.ts";
import { isNoted } from "../oracle/task-step.ts";
import { HandlerCheck } from "./handler-check.ts";
import { MarkerCheck } from "./marker-check.ts";
import { RepairCheck } from "./repair-check.ts";
import type { Scene } from "./scene.ts";
import type { Observer, Work } from "./tasks.ts";
import { UndoCheck } from "./undo-check.ts";

/** O1 to O7, besides the invariants of every history. */
export class OperatorCheck implements Observer {
  readonly scene: Scene;
  readonly markers: MarkerCheck;
  readonly undos: UndoCheck;
  readonly repairs: RepairCheck;
  readonly broken: Set<string> = new Set();
  tasks = 0;
  takes = 0;
  ends = 0;
  readonly #handlers: HandlerCheck;

  constructor(scene: Scene) {
    this.scene = scene;
    this.markers = new MarkerCheck(scene);
    this.undos = new UndoCheck(scene, this.markers);
    this.repairs = new RepairCheck(scene);
    this.#handlers = new HandlerCheck(scene);
  }

  /** Checks one revision. Returns the tasks whose state it has changed. */
  step(batch: WatchBatch): string[] {
    const moves = this.scene.history.step(batch).filter((move) => !isNoted(move));
    for (const { id, before, next } of moves) {
      const how = next?.cancel?.undo === false ? " without undos" : "";
      this.scene.tell(id, `is ${next?.state ?? "removed"}${how}: ${this.scene.situationOf(id)}`);
      if (!before) this.tasks += 1;
      if (next?.state === "running") this.takes += 1;
      if (next && isFinal(next.state)) this.ends += 1;
    }
    this.markers.step(batch, moves);
    this.undos.step(batch, moves);
    this.repairs.step(moves);
    this.#handlers.step(moves);
    return moves.map(({ id }) => id);
  }

  begins(work: Work): Disposable {
    const { is, step = "", ctx, process } = work;
    this.scene.tell(ctx.id, `begins its ${is} ${step} in ${process.name}, fence ${ctx.fence}`);
    this.undos.begins(work);
    this.repairs.begins(work);
    return this.#handlers.begins(work);
  }

  receives(ctx: TaskContext, step: string, error?: unknown): void {
    this.markers.receives(ctx, step, error);
  }
}
