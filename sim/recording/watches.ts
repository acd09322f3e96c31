/** Records what a process learns by watching tasks and by waiting for their ends. */

import type { App } from "../../src/app/app.ts";
import type { TaskHandle } from "../../src/index.ts";
import type { Wait, Watch } from "../promises/journal.ts";
import { around, observed, type Witness } from "./recorder.ts";

type Changes = ReturnType<App["backend"]["watch"]>;

/** Records each watch of all tasks. */
export function recordWatches(witness: Witness, { backend }: App): void {
  const { recorder, process } = witness;
  around(backend, "watch", async function* (original, [options]) {
    const isKept = witness.span();
    const watch: Watch = { ...recorder.open(), process, after: Object(options).after, seen: [] };
    if (isKept()) recorder.journal.watches.push(watch);
    try {
      for await (const change of original(options) as Changes) {
        const { revision, id, kind, task } = change;
        const seen = { revision, id, at: recorder.now, state: task?.state ?? "gone" };
        if (!isKept()) watch.until = Math.min(watch.until, recorder.now);
        else if (kind === "state") watch.seen.push(seen);
        yield change;
      }
    } finally {
      watch.until = Math.min(watch.until, recorder.now);
    }
  });
}

/** Records a call of `settle()`. */
export function recordWait(
  witness: Witness,
  given: Pick<Wait, "id" | "isOwn" | "states">,
  settled: Promise<{ readonly state: string }>,
): void {
  const { recorder, process } = witness;
  const isKept = witness.span();
  const wait: Wait = { ...recorder.open(), process, ...given };
  recorder.journal.waits.push(wait);
  const end = (outcome: string) => {
    wait.until = recorder.now;
    if (isKept()) wait.outcome = outcome;
  };
  void observed(
    () => settled,
    ({ state }) => end(state),
    (error) => end(Object(error).code),
  );
}

/** Records the states that `handle.watch()` shows. */
export function followTask(witness: Witness, handle: TaskHandle): void {
  const states: string[] = [];
  const follow = async () => {
    for await (const { state } of handle.watch()) states.push(state);
    return { state: states.at(-1) ?? "" };
  };
  recordWait(witness, { id: handle.id, isOwn: true, states }, follow());
}
