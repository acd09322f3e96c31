/**
 * Removes obsolete rows of `ctx.transaction` from the user's database.
 *
 * Each such step leaves a row that proves its commit. The row is obsolete once its task has been
 * removed, or a retry or `again()` has discarded the step. Only a step has a connection to that
 * database, so a step that has just succeeded does the sweep, normally once a minute.
 *
 * A sweep lists the rows that are due for a check, looks up their tasks in the store, deletes the
 * obsolete rows, and postpones the next check of the others. A deletion also raises the `horizon`
 * to the revision at which the store was read. An attempt that began before the horizon must
 * confirm that it still holds its task before it trusts that a row is missing.
 */
import { mapConcurrent } from "../../../base/async/map-concurrent.ts";
import { within } from "../../../base/async/within.ts";
import { publish } from "../../../base/events/events.ts";
import { keyRange } from "../../../store/range.ts";
import type { Store } from "../../../store/store.ts";
import { taskKey } from "../../../task/keys/keyspace.ts";
import { usesSeeds } from "../../../task/processes/known-layout.ts";
import { readOr } from "../../../task/read/task-reader.ts";
import { decodeSpec } from "../../../task/records/decode.ts";
import type { SpecRecord } from "../../../task/records/records.ts";
import { isForgotten, stepOfTask } from "../../../task/steps/forgotten-steps.ts";
import { rowIdsOf } from "../../../task/steps/idempotency-key.ts";
import type { StepsHost } from "../engine/host.ts";
import { type AnyTransactionRunner, isSqlConflict, transact } from "./runner.ts";

const ROWS_MAX = 1_000;
/** How long a sweep may delay the step that runs it. */
const WAIT_MS_MAX = 5_000;

/** Locks other sweeps out for a minute, and lists the rows that are due by task. */
const LIST_DUE_ROWS = `with turn as (
  update etask_transactions.stores set sweep_at = now() + interval '1 minute'
  where store = (select store from etask_transactions.stores
    where store = $1::text and sweep_at <= now() for update skip locked)
  returning store
), due as (
  select * from etask_transactions.steps
  where store = (select store from turn) and check_at <= now()
  order by check_at limit ${ROWS_MAX}
), tasks as (
  select task, json_agg(json_build_array(replace(id::text, '-', ''), step, fence)) as steps
  from due group by task
) select coalesce(json_agg(tasks), '[]')::text as answer from tasks`;

/** SQL that selects and locks the rows with these comma-separated ids, skipping locked ones. */
const unlocked = (ids: string) => `select id from etask_transactions.steps
  where id = any(string_to_array(${ids}::text, ',')::uuid[]) for update skip locked`;

/**
 * Deletes the rows in $1, and postpones the check of those in $2 by their age, between an hour and
 * a day. If any row is deleted, the horizon rises to $3, and at least by one, since a restored
 * store may have lower revisions. After a full batch, the next sweep is due at once.
 */
const REMOVE = `with removed as (
  delete from etask_transactions.steps where id in (${unlocked("$1")}) returning id
), kept as (
  update etask_transactions.steps
  set check_at = now() + least(greatest(now() - created_at, interval '1 hour'), interval '1 day')
  where id in (${unlocked("$2")}) returning id
), raised as (
  update etask_transactions.stores set
    horizon = case when exists (select from removed)
      then greatest(horizon + 1, $3::text::bigint) else horizon end,
    sweep_at = case when (select count(*) from removed) + (select count(*) from kept) = ${ROWS_MAX}
      then now() else sweep_at end
  where store = $4::text returning store
) select store from raised`;

type DueRow = readonly [id: string, key: string, fence: number];

/** The names of the stores whose rows this process is checking. */
const sweeping = new Set<string>();

/** Checks one batch of rows, unless another step is doing so. Never rejects. */
export async function sweepStepRows(
  host: StepsHost,
  runner: AnyTransactionRunner,
  storeName: string,
): Promise<void> {
  if (sweeping.has(storeName)) return;
  sweeping.add(storeName);
  const swept = sweep(host, runner, storeName).catch((error) => {
    if (!isSqlConflict(error)) publish("etask:task:step-rows-kept", { error });
  });
  await within(swept, { ms: WAIT_MS_MAX, clock: host.runtime.clock });
  sweeping.delete(storeName);
}

/** Reads the store between two transactions, not within one: both may need the same connection. */
async function sweep(
  host: StepsHost,
  runner: AnyTransactionRunner,
  storeName: string,
): Promise<void> {
  const listed = await transact(runner, (sql) => sql.run(LIST_DUE_ROWS, [storeName]));
  const due: { task: string; steps: DueRow[] }[] = JSON.parse(listed.value);
  if (due.length === 0) return;
  const obsolete: string[] = [];
  const kept: string[] = [];
  // Other tasks' inputs need no decoding.
  const store = host.encodedStore ?? host.store;
  let horizon = 0;
  await mapConcurrent(due, async ({ task, steps }) => {
    const { entries, revision } = await store.range(keyRange(taskKey(task, "spec")), { limit: 1 });
    const spec = entries[0] && readOr(entries[0], decodeSpec);
    horizon = Math.max(horizon, revision);
    const isTaskGone = entries.length === 0 && !(await mayBeCreatedAgain(store, task));
    for (const [id, key, fence] of steps) {
      const isObsolete = spec ? !needsRow(spec, key, id, storeName) : isTaskGone;
      // A read from before the row was written proves nothing.
      if (isObsolete && revision >= fence) obsolete.push(id);
      else kept.push(id);
    }
  });
  const values = [obsolete.join(), kept.join(), String(horizon), storeName];
  await transact(runner, (sql) => sql.run(REMOVE, values));
}

/** Whether an existing task still needs the row `id` of its step `key`. */
function needsRow(spec: SpecRecord, key: string, id: string, storeName: string): boolean {
  // Any other id is from an earlier task with the same task id.
  const isOfThisTask = [...rowIdsOf(spec, key, storeName)].includes(id);
  // A chunk keeps the rows of discarded steps too, until it is removed.
  return isOfThisTask && (Boolean(spec.chunk) || !isForgotten(spec, key));
}

/**
 * Whether a missing task is a child that an existing workflow still needs. Such a child is removed
 * only with its workflow, so a restore must have lost it. If the store gives tasks seeds, from
 * which their row ids are derived, the child is created again with the same ids.
 */
async function mayBeCreatedAgain(store: Store, id: string): Promise<boolean> {
  if (!usesSeeds(store)) return false;
  // For "a/b/c", looks for "a/b" with its step "c", and then for "a" with its step "b".
  const names = id.split("/");
  while (names.length > 1) {
    const key = names.pop() as string;
    const entry = await store.get(taskKey(names.join("/"), "spec"));
    const ancestor = entry && readOr(entry, decodeSpec);
    // "row.00012" is either a `ctx.run` of that name, or a child of the map "row".
    const mapKey = stepOfTask(key, new Set());
    if (ancestor) return !isForgotten(ancestor, key) || !isForgotten(ancestor, mapKey);
  }
  return false;
}
