/**
 * # Detecting that PostgreSQL has lost writes (`../epochs.ts`)
 *
 * A failover or restore can lose the newest writes. That happens only when the server is replaced,
 * and the SQL function `server()` (`sql/writing.ts`) then returns another identity. Before the
 * driver uses a new server, it *proves* it: it checks that the server has the highest revision that
 * this process has seen. The verdict is "kept", "lost" or "unknown".
 *
 * Every commit names the server that was proven last, and any other server refuses it. So detection
 * needs no round trip of its own, and does not depend on connections, which a pooler would hide.
 * Reads and periodic polls show the change too, because a new server's revisions jump ahead.
 *
 * The table `log` has a row for each revision, and compaction removes the oldest rows. So if the
 * row of the highest revision seen is missing, an older row proves a loss. Without an older row,
 * the verdict is "unknown".
 */
import type { ProofVerdict } from "../epochs.ts";
import type { Revision } from "../store.ts";
import type { Statements } from "./statements.ts";
import type { StepRows } from "./step-rows.ts";

/** What a proof has found: the current server, its newest revision, and the verdict on it. */
interface Proof {
  readonly verdict: ProofVerdict;
  readonly server: string;
  readonly revision: Revision;
}

/** The SQL for the newest revision in the log up to `revision`; see {@link verdictOn}. */
export function newestUpToSql(s: string, revision: string): string {
  return `(select max(revision) from ${s}.log where revision <= ${revision})`;
}

/** Whether a server has `revision`, given its answer to {@link newestUpToSql}. */
export function verdictOn(revision: Revision, answer: unknown): ProofVerdict {
  if (!answer) return "unknown";
  return Number(answer) < revision ? "lost" : "kept";
}

/** Asks whether the store still has `revision`, which came from `server`. @throws StoreError */
export async function proveRevision(
  database: { statements: Statements; quotedSchema: string; stepRows: StepRows },
  server: string,
  revision: Revision,
): Promise<Proof> {
  const { statements, quotedSchema: s, stepRows } = database;
  const [currentServer, newest, newestUpTo] = await statements.row({
    text: `select ${s}.server(), ${s}.readable(null), ${newestUpToSql(s, "$1")}`,
    values: [revision],
    columns: ["text", "integer", "integer?"],
  });
  let verdict = verdictOn(revision, newestUpTo);
  if (currentServer === server) {
    // On the same server, a log that was compacted beyond the revision is no reason for doubt.
    if (verdict === "unknown") verdict = "kept";
  } else if (verdict === "kept") {
    // The rows of transactional steps have no revision, so they are checked separately.
    if ((await stepRows.lookUp(statements)) === "missing") verdict = "lost";
  }
  return { server: String(currentServer), revision: Number(newest), verdict };
}
