/**
 * The *placement* of a task is its queue and its priority. A call by name gets those of the task's
 * definition, unless it has passed its own.
 */
import { DEFAULT_PRIORITY, DEFAULT_QUEUE } from "../keys/names.ts";
import type { TaskSettings } from "../records/records.ts";

/** A definition's queue and priority; absent: the default. */
export interface Placement {
  readonly queue?: string | undefined;
  readonly priority?: number | undefined;
}

/** The options of a placement, as `byName` lists them. */
export const PLACEMENT_OPTIONS: readonly string[] = ["queue", "priority"];

type Placed = Pick<TaskSettings, "queue" | "priority" | "byName">;

/** What a definition changes for a call with these settings; `undefined` if nothing. */
export function missingPlacement(
  call: Placed,
  { queue = DEFAULT_QUEUE, priority = DEFAULT_PRIORITY }: Placement = {},
): Partial<Pick<TaskSettings, "queue" | "priority">> | undefined {
  if (!call.byName) return undefined;
  // `byName` lists a value that the call has passed only if that is the default.
  const lacksQueue = call.queue === DEFAULT_QUEUE && !call.byName.includes("queue");
  const lacksPriority = call.priority === DEFAULT_PRIORITY && !call.byName.includes("priority");
  const missing = {
    ...(lacksQueue && queue !== DEFAULT_QUEUE && { queue }),
    ...(lacksPriority && priority !== DEFAULT_PRIORITY && { priority }),
  };
  return Object.keys(missing).length > 0 ? missing : undefined;
}
