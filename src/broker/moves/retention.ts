import type { Store } from "../../store/store.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { positionOf } from "../../task/records/position.ts";
import type { RetentionRecord } from "../../task/records/records.ts";
import { readRetention } from "../queues/queue-settings.ts";

/** How long a task is kept after its end: by its own option, or else by its queue's settings. */
export function readTaskRetention(store: Store, task: StoredTask): Promise<RetentionRecord> {
  return readRetention(store, task.spec, positionOf(task.spec, task.state).queue);
}

/** Like {@link readTaskRetention}, for many tasks. Each queue's settings are read only once. */
export function retentionReader(store: Store): (task: StoredTask) => Promise<RetentionRecord> {
  const byQueue = new Map<string, Promise<RetentionRecord>>();
  return ({ spec, state }) => {
    if (spec.retention) return Promise.resolve(spec.retention);
    const { queue } = positionOf(spec, state);
    const retention = byQueue.get(queue) ?? readRetention(store, spec, queue);
    byQueue.set(queue, retention);
    return retention;
  };
}
