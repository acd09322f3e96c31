/** Blanks the results that erased tasks have left in the rows of transactional steps. */
import { fieldsIn } from "../../base/values/json.ts";
import type { Revision, Store } from "../../store/store.ts";
import { ERASED_RESULT, IDENTITY_KEY } from "../../task/keys/keyspace.ts";

/** Tasks in one statement. Each statement reads all rows of the store. */
const TASKS_MAX = 1_000;

/** The tasks of a tree that have steps, and the revision of its removal. */
export interface ErasedTree {
  readonly ids: readonly string[];
  readonly goneAt: Revision;
}

const quoted = (text: string) => `'${text.replaceAll("'", "''")}'`;

/**
 * Blanks what is in the store's own database, and returns the statements, because a workflow may
 * have used other databases too. Rows stay, because they fence attempts.
 */
export async function blankStepResults(store: Store, trees: ErasedTree[]): Promise<string[]> {
  const entry = trees.length > 0 ? await store.get(IDENTITY_KEY) : undefined;
  if (!entry) return [];
  const identity = String(fieldsIn(entry.value).id);
  const all: string[] = [];
  for (const sql of statements(identity, trees)) {
    // Whatever the store cannot do is reported.
    const ids = await store.upkeep?.updateSteps?.(sql, IDENTITY_KEY).catch(() => []);
    all.push(`${ids?.length ? "/* Already done in the store's database. */ " : ""}${sql};`);
  }
  return all;
}

/** The condition on `fence` spares the rows of a later task with the same id. */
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
