/**
 * With `debounce`, a call creates no task if one with the same key is still waiting. It postpones
 * that task instead, so that one run serves a whole burst of calls. This file builds that change.
 */

import { isDeepStrictEqual } from "node:util";
import type { Part } from "../../store/part.ts";
import { requireWaiting } from "../../task/changes/change.ts";
import type { ResolvedDebounce } from "../../task/define/claim.ts";
import { deadlineDeletes, deadlineWrites } from "../../task/indexes/deadline-entries.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import type { StoredTask } from "../../task/read/task-reader.ts";
import { waitingState } from "../../task/records/next-state.ts";
import { positionOf } from "../../task/records/position.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { type Tagged, tagsAfter } from "../../task/tags.ts";
import { replaceInput } from "./change-spec.ts";
import { move } from "./move.ts";

/** A call that finds the task of an earlier one waiting. */
export interface DebouncedCall {
  readonly input: unknown;
  /** The limits, which may depend on the input. */
  readonly limits: SpecRecord["limits"];
  readonly priority: number;
  /** Tags to add to the task. */
  readonly tagged?: Tagged;
  /** The call's debounce options. `payload` says whether the first or the last input is used. */
  readonly how: ResolvedDebounce;
}

/**
 * Lets a waiting task serve one more call: it becomes due `waitMs` after this call, but no later
 * than its `latestAt`, and takes the call's input if the options say so. Its expiry and its total
 * timeout move with it. With `again`, it keeps its due time. The part applies if the task is
 * unchanged since it was read.
 */
export function debouncePart(
  task: StoredTask,
  { input, limits, priority, tagged = {}, how }: DebouncedCall,
  now: number,
): Part {
  const current = requireWaiting(task);
  // This call comes after the task's last change, even if this clock is behind.
  const at = Math.max(now, current.at);
  const due = how.again
    ? keptDueTime(task.spec, current, at)
    : Math.min(at + how.waitMs, task.spec.debounce?.latestAt ?? at);
  const { limits: _before, ...rest } = task.spec;
  const withInput =
    how.payload === "first"
      ? task.spec
      : { ...replaceInput(rest, input), ...(limits && { limits }), ...tagsAfter(rest, tagged) };
  const spec = dueSpec(withInput, due);
  // The task may hold permits of its limits while it waits (`kept`). It loses them if the new input
  // changes its limits, for example to another customer's key.
  const kept = isDeepStrictEqual(spec.limits, task.spec.limits) ? current.kept : undefined;
  const before = positionOf(task.spec, task.state);
  const position = { ...before, priority: Math.max(before.priority, priority) };
  const dueAt = due > at ? due : undefined;
  const next = waitingState(current, at, { dueAt, dated: how.again }, { ...position, kept });
  const deadlines = deadlineWrites(spec);
  const written = new Set(deadlines.map(({ key }) => key));
  const gone = deadlineDeletes(task).filter(({ key }) => !written.has(key));
  const part = move(task, next, { spec, also: [...deadlines, ...gone] });
  // Another call may have written the same spec, but then it had the same effect.
  return { ...part, witness: taskKey(spec.id, "spec") };
}

/** When a waiting task is due; at most `at` if it is due already. */
function keptDueTime(spec: SpecRecord, current: StateRecord, at: number): number {
  const { createdAt, dueAt = createdAt } = spec;
  const isDelayed = current.state === "scheduled" && !current.deferred;
  return isDelayed ? (current.dueAt ?? dueAt) : Math.min(at, dueAt);
}

/** The spec with another due time, and with the deadlines that follow from it. */
function dueSpec({ expiresAt, deadlineAt, ...spec }: SpecRecord, due: number): SpecRecord {
  const { createdAt, dueAt = createdAt, totalMs } = spec;
  return {
    ...spec,
    dueAt: due,
    ...(expiresAt === undefined ? undefined : { expiresAt: due + expiresAt - dueAt }),
    ...(totalMs === undefined ? undefined : { deadlineAt: due + totalMs }),
  };
}
