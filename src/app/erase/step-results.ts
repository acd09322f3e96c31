/**
 * Blanks the results that erased tasks have left in SQL, for `app.erase`.
 *
 * A transactional step (`ctx.transaction`) records its result in the user's own PostgreSQL
 * database, in the table `etask_transactions.steps`. Removing the task does not touch that row. The
 * row must stay, because it stops an outdated attempt from committing the step again. So only its
 * result is overwritten.
 */

import { fieldsIn } from "../../base/values/json.ts";
import type { Revision, Store } from "../../store/store.ts";
import { ERASED_RESULT, IDENTITY_KEY } from "../../task/keys/keyspace.ts";

/**
 * The most tasks in one statement. It is large, because each statement scans all rows that belong
 * to this store.
 */
const TASKS_MAX = 1_000;

/** A removed top-level task with its descendants. */
export interface ErasedTree {
  /** The tasks among them that may have run a transactional step. */
  readonly ids: readonly string[];
  /** The revision of the removal. */
  readonly goneAt: Revision;
}

const quoted = (text: string) => `'${text.replaceAll("'", "''")}'`;

/**
 * Runs the statements in the store's own database, if it has one. Also returns them for the
 * operator, because a workflow may have used other databases too.
 */
export async function blankStepResults(store: Store, trees: ErasedTree[]): Promise<string[]> {
  // The identity names this store in the rows. The first transactional step creates it.
  const entry = trees.length > 0 ? await store.get(IDENTITY_KEY) : undefined;
  if (!entry) return [];
  const identity = String(fieldsIn(entry.value).id);
  const all: string[] = [];
  for (const sql of statements(identity, trees)) {
    // A failure is ignored: the statement is then reported without the "already done" note.
    const ids = await store.upkeep?.updateSteps?.(sql, IDENTITY_KEY).catch(() => []);
    all.push(`${ids?.length ? "/* Already done in the store's database. */ " : ""}${sql};`);
  }
  return all;
}

/**
 * Builds the `UPDATE` statements. A row's `fence` is the revision at which its attempt took the
 * task, so the condition on it spares the rows of a later task with the same id.
 */
function statements(identity: string, trees: readonly ErasedTree[]): string[] {
  const tasks = trees.flatMap(({ ids, goneAt }) => ids.map((id) => `(${quoted(id)}, ${goneAt})`));
  const all: string[] = [];
  for (let from = 0; from < tasks.length; from += TASKS_MAX) {
    all.push(
      `UPDATE etask_transactions.steps SET result = '${ERASED_RESULT}' ` +
        `FROM (VALUES ${tasks.slice(from, from + TASKS_MAX).join(", ")}) erased (id, revision) ` +
        `WHERE store = ${quoted(identity)} AND state = 'done' ` +
        "AND task = erased.id AND fence <= erased.revision",
    );
  }
  return all;
}
