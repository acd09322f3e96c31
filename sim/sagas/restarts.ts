import { decodeJson } from "../../src/base/values/json.ts";
import type { MemoryStorage } from "../../src/store/memory/index.ts";
import { startKey } from "../../src/task/keys/signal-keys.ts";
import { signalsRange } from "../../src/task/keys/step-keys.ts";
import type { TaskNow } from "../oracle/task-step.ts";

/**
 * The tasks that have succeeded over a signal from `signalOrStart`, and that the Beat must restart.
 * A run that was started for such a signal and has read none stays as it is.
 */
export function awaitingRestart(
  storage: MemoryStorage,
  tasks: ReadonlyMap<string, TaskNow>,
): string[] {
  const waiting = [...tasks].filter(([id, { spec, state }]) => {
    const calls = state?.state === "succeeded" ? storage.get(startKey(id))?.version : undefined;
    if (calls === undefined) return false;
    const { entries } = storage.range(signalsRange(id), {});
    const unread = entries.filter(({ value }) => Object(decodeJson(value)).starts).length;
    return unread > 0 && calls - unread !== spec?.signalsRead;
  });
  return waiting.map(([id]) => id);
}
