/**
 * Checks that no undo or hook begins below a no-undo marker, and that a task shows what its undos
 * did.
 */
import { readTree } from "../../src/backend/task-tree.ts";
import { fieldsIn } from "../../src/base/values/json.ts";
import type { Revision, WatchBatch } from "../../src/store/store.ts";
import { recordKey } from "../../src/task/keys/step-keys.ts";
import {
  attachedKey,
  currentKey,
  isForgotten,
  isUndoKey,
} from "../../src/task/steps/forgotten-steps.ts";
import type { TaskStep } from "../oracle/task-step.ts";
import type { MarkerCheck } from "./marker-check.ts";
import type { Scene } from "./scene.ts";
import { UNDONE_STEPS, type Work } from "./tasks.ts";

/** Without faults, an answer that the store has sent before a marker arrives within this time. */
const UNDER_WAY_MS = 5;
const IN_DOUBT = "UndoInDoubt";

/** O2 and O3. */
export class UndoCheck {
  readonly #scene: Scene;
  readonly #markers: MarkerCheck;
  /** The revisions at which undos were recorded as done, by the keys of their records. */
  readonly #finished = new Map<string, Revision>();
  /** The undos that have begun and have no recorded outcome, by the same keys. */
  readonly #begun = new Map<string, Work>();
  /** The attempts that have begun an undo or a hook after a marker. */
  readonly #late = new Set<string>();

  constructor(scene: Scene, markers: MarkerCheck) {
    this.#scene = scene;
    this.#markers = markers;
  }

  step({ revision, events }: WatchBatch, moves: readonly TaskStep[]): void {
    for (const event of events.filter(({ key }) => isUndoKey(key))) {
      const { key } = event;
      const record = event.type === "put" ? fieldsIn(event.entry.value) : undefined;
      if (!record || record.done || record.until) this.#begun.delete(key);
      if (!record) this.#finished.delete(key);
      else if (record.result === "undone") this.#finished.set(key, revision);
      else if (this.#finished.has(key)) this.#scene.fail("O3", key, "a finished undo is reopened");
    }
    for (const { id, next } of moves) if (next?.cancel?.undo === false) this.#checkTreeSoon(id);
  }

  begins(work: Work): void {
    const { is, step = "", ctx } = work;
    if (is === "undo" || is === "hook") this.#checkMarker(work);
    const key = is === "undo" && this.#keyOf(ctx.id, step);
    if (!key) return;
    if ((this.#finished.get(key) ?? Infinity) < ctx.fence) {
      this.#scene.fail("O3", ctx.id, `the undo of ${step} runs again after it has finished`);
    }
    if (!this.#finished.has(key)) this.#begun.set(key, work);
    if (this.#markers.markerOf(ctx)) this.#checkTreeSoon(ctx.id);
  }

  /** Only what a worker had cleared before the marker may begin after it. */
  #checkMarker({ is, ctx }: Work): void {
    const scene = this.#scene;
    const marker = this.#markers.markerOf(ctx);
    if (!marker) return;
    const attempt = `${ctx.id} ${ctx.fence}`;
    const ms = scene.network.scheduler.now - marker.at;
    const isTooLate = ms > UNDER_WAY_MS && !scene.isExcused("O2", marker.at);
    if (ctx.fence > marker.revision || this.#late.has(attempt) || isTooLate) {
      const what = `its ${is} begins ${ms.toFixed(0)} ms after the mark on ${marker.top}`;
      scene.fail("O2", scene.ownerOf(ctx.id), what);
    }
    this.#late.add(attempt);
    scene.count(`${is} cleared before a mark`);
  }

  #keyOf(id: string, step: string): string | undefined {
    const { spec } = this.#scene.history.tasks.get(id) ?? {};
    return spec && recordKey(id, attachedKey(currentKey(spec, step), "undo"));
  }

  #checkTreeSoon(id: string): void {
    this.#scene.network.scheduler.after(0, () => void this.#checkTree(id));
  }

  /** Reads from the storage itself, which takes no virtual time. */
  async #checkTree(id: string): Promise<void> {
    const scene = this.#scene;
    if (scene.stateOf(id)?.cancel?.undo !== false) return;
    await using store = scene.network.storage.open();
    const tree = await readTree(store, id);
    const { spec } = scene.history.tasks.get(id) ?? {};
    if (!tree || !spec) return;
    for (const step of UNDONE_STEPS) {
      const key = this.#keyOf(id, step) ?? "";
      const view = tree.steps.find(({ undoes }) => undoes === step);
      const shown = view?.error?.name ?? view?.state ?? "nothing";
      const hasResult = tree.steps.some(({ name, state }) => name === step && state === "done");
      // The steps of a run that has succeeded are never undone, not even after a retry.
      const isFinal = isForgotten(spec, attachedKey(currentKey(spec, step), "undo"));
      if (view) scene.count(`undo shown as ${shown}`);
      const isWrong =
        this.#finished.has(key) !== (shown === "done") ||
        (this.#begun.has(key) && shown !== IN_DOUBT) ||
        (hasResult && !view && !isFinal);
      if (isWrong) scene.fail("O3", id, `the undo of ${step} is shown as ${shown}`);
    }
  }
}
