/**
 * The common part of `cancelMany`, `editMany` and `removeMany`: applies a change to all tasks that
 * match a filter, and reports the counts.
 *
 * On PostgreSQL, a task may so far exist only as a "request": an enqueue that a user committed in
 * their own transaction, and that etask has yet to carry out. Matching requests are carried out
 * first, so that their tasks are included. A request that cannot be carried out is "stuck". An
 * operation that ends tasks deletes it if the request alone shows that it matches. Otherwise it
 * counts as skipped.
 */

import { mapConcurrent } from "../base/async/map-concurrent.ts";
import {
  carryOutMatching,
  isDecidedByRequest,
  type StuckRequest,
} from "../broker/requests/matching-requests.ts";
import { deleteRequest } from "../broker/requests/remove-requests.ts";
import {
  actOnMany,
  IDS_KEPT,
  type ManyOptions,
  type ManyReport,
  type ManyWork,
} from "../task/query/act-on-many.ts";
import {
  requireFilter,
  type Selection,
  selectionOf,
  type TaskFilter,
} from "../task/query/filter.ts";
import { AS_OF } from "../task/query/pin.ts";
import type { TaskState } from "../task/records/state.ts";
import type { TaskServices } from "./task-services.ts";

/**
 * One kind of bulk operation. `can` says whether a task's state allows the change, and `act` makes
 * the change to one task.
 */
export interface BulkChange
  extends Pick<ManyWork, "can" | "act" | "concerns" | "parentsFirst" | "removes"> {
  /** The states to select, unless the filter names others. */
  readonly state: readonly TaskState[];
  /** A condition besides the filter. */
  readonly fits?: Selection["fits"];
  /** Whether stuck requests are deleted. Set by the operations that end tasks. */
  readonly deletesRequests?: boolean;
}

/**
 * Applies the change to the matching tasks.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the field that is not allowed.
 */
export async function changeMany(
  services: TaskServices,
  uncheckedFilter: TaskFilter,
  { state, fits, deletesRequests, ...change }: BulkChange,
  options: ManyOptions,
): Promise<ManyReport> {
  const { store, writer, clock } = services;
  const filter = requireFilter(uncheckedFilter);
  const selection = selectionOf({ state, ...filter }, clock.now(), fits);
  const asOf = options[AS_OF] ?? Number.POSITIVE_INFINITY;
  const requests = await carryOutMatching(services, filter, options.signal);
  const stuck = requests.filter(({ entry }) => entry.modRevision <= asOf);
  const report = await actOnMany({ store, clock, order: "id", ...selection, ...change }, options);
  // A stuck request counts as a waiting task. It is handled after the last page of tasks.
  const selectsWaiting = selection.states?.some(
    (each) => each === "pending" || each === "scheduled",
  );
  if (stuck.length === 0 || !selectsWaiting || report.cursor !== undefined) return report;

  const remaining = (options.limit ?? Number.POSITIVE_INFINITY) - report.done;
  // Requests are deleted only if the whole filter can be tested on a request, without its task.
  const toDelete = deletesRequests && isDecidedByRequest(filter) ? stuck.slice(0, remaining) : [];
  const remove = async ({ id, entry }: StuckRequest) =>
    options.dryRun || (await deleteRequest(writer, entry)) ? [id] : [];
  const ids = (await mapConcurrent(toDelete, remove)).flat();
  const done = report.done + ids.length;
  const skipped = report.skipped + stuck.length - ids.length;
  options.onProgress?.({ ids, done, skipped, cursor: undefined });
  return { ...report, done, skipped, ids: [...report.ids, ...ids].slice(0, IDS_KEPT) };
}
