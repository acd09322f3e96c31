/**
 * When the store has lost writes, as in a restore, an *epoch* ends, and the worker may write
 * nothing more that it decided before (`store/epoch-store.ts`). This file is the one exception: the
 * writes of a handler with `atMostOnce` that goes on through `reclaim.ts`.
 *
 * Such a handler has no steps, so all it relied on is that it may begin. Its writes pass to the
 * next epoch once a read shows that its recorded start has survived, and its streams without a gap.
 * Otherwise it is aborted like all others.
 *
 * Its outcome leaves the in-flight list (`hand/`), because the store may have lost the outcomes of
 * the other tasks in that list. The rescuer deletes it.
 */
import { type AfterEpoch, EpochStore } from "../store/epoch-store.ts";
import type { Part } from "../store/part.ts";
import type { PartResult, Store } from "../store/store.ts";
import { PREFIX } from "../task/keys/families.ts";
import { taskKey } from "../task/keys/keyspace.ts";
import { readOr } from "../task/read/task-reader.ts";
import { decodeState } from "../task/records/decode.ts";
import type { AttemptRun } from "./run/attempt-run.ts";

/** Whether the store still shows the attempt as it has recorded itself. */
async function hasSurvived(store: Store, run: AttemptRun): Promise<boolean> {
  const { id, state: own } = run.attempt;
  const entry = await store.get(taskKey(id, "state"));
  const state = entry && readOr(entry, decodeState);
  if (state?.state !== "running" || state.worker !== own.worker) return false;
  return state.attempt === own.attempt && state.began === own.began;
}

/** Passes on the commits of the attempts that `survivors` returns, and refuses all others. */
export function passSurvivors(store: Store, survivors: () => readonly AttemptRun[]): AfterEpoch {
  /** A part that is sent again must be the same object; see `store/resolving-store.ts`. */
  const copies = new WeakMap<Part, Part>();
  const copyOf = (part: Part) => {
    const writes = part.writes.filter(
      ({ op, key }) => op === "put" || !key.startsWith(PREFIX.hand),
    );
    const copy = copies.get(part) ?? { ...part, writes };
    copies.set(part, copy);
    return copy;
  };
  /** The view of the epoch in which an attempt was last found to have survived. */
  const views = new WeakMap<AttemptRun, EpochStore>();

  const pass: AfterEpoch = async (parts, error): Promise<PartResult[]> => {
    const run = survivors().find((each) => each.outlivesEpoch && isOf(each, parts));
    if (!run) throw error;
    let view = views.get(run);
    if (!view || view.ended.aborted) {
      view = new EpochStore(store);
      if (!(await hasSurvived(view, run)) || (await run.streams?.hasGap())) {
        run.loseLease();
        throw error;
      }
      views.set(run, view);
    }
    try {
      return await view.commit(parts.map(copyOf));
    } catch (later) {
      if (!view.isEnd(later)) throw later;
      for (const part of parts) copies.delete(part);
      return pass(parts, later);
    }
  };
  return pass;
}

/** Whether a commit is guarded by the fence of this attempt, apart from entries for the sweeper. */
function isOf({ attempt }: AttemptRun, parts: readonly Part[]): boolean {
  const stateKey = taskKey(attempt.id, "state");
  const isFenced = ({ guards }: Part) => guards.some(({ key }) => key === stateKey);
  const isExpiry = ({ writes }: Part) => writes.every(({ key }) => key.startsWith(PREFIX.expire));
  return parts.some(isFenced) && parts.every((part) => isFenced(part) || isExpiry(part));
}
