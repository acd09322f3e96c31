/**
 * Runs a bulk operation on the tasks that match a filter. Matching requests (calls from committed
 * user transactions) are carried out first, so that their tasks are included.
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
import type { TaskState } from "../task/records/state.ts";
import type { TaskServices } from "./task-services.ts";

/** One kind of bulk operation. */
export interface BulkChange extends Pick<ManyWork, "can" | "act" | "concerns" | "parentsFirst"> {
  /** The states to select, unless the filter names others. */
  readonly state: readonly TaskState[];
  /** A condition besides the filter. */
  readonly fits?: Selection["fits"];
  /** It ends tasks, so it deletes a matching request that cannot be carried out. */
  readonly deletesRequests?: boolean;
}

/** @throws InvalidOptionsError (`INVALID_OPTIONS`) naming the field that is not allowed. */
export async function changeMany(
  services: TaskServices,
  given: TaskFilter,
  { state, fits, deletesRequests, ...change }: BulkChange,
  options: ManyOptions,
): Promise<ManyReport> {
  const { store, writer, clock } = services;
  const filter = requireFilter(given);
  const selection = selectionOf({ state, ...filter }, clock.now(), fits);
  const stuck = await carryOutMatching(services, filter, options.signal);
  const report = await actOnMany({ store, clock, order: "id", ...selection, ...change }, options);
  const selectsWaiting = selection.states?.some((it) => it === "pending" || it === "scheduled");
  if (stuck.length === 0 || !selectsWaiting || report.cursor !== undefined) return report;

  const remaining = (options.limit ?? Number.POSITIVE_INFINITY) - report.done;
  const wanted = deletesRequests && isDecidedByRequest(filter) ? stuck.slice(0, remaining) : [];
  const remove = async ({ id, entry }: StuckRequest) =>
    options.dryRun || (await deleteRequest(writer, entry)) ? [id] : [];
  const ids = (await mapConcurrent(wanted, remove)).flat();
  const done = report.done + ids.length;
  const skipped = report.skipped + stuck.length - ids.length;
  options.onProgress?.({ ids, done, skipped, cursor: undefined });
  return { ...report, done, skipped, ids: [...report.ids, ...ids].slice(0, IDS_KEPT) };
}
