/** The application's only table. */
import pg from "pg";

const url = process.env.ETASK_STORE ?? "";
if (!url.startsWith("postgres")) throw new Error("Set ETASK_STORE to a postgres:// URL.");

/** Connects to the database that etask uses too. */
export const pool = new pg.Pool({ connectionString: url, allowExitOnIdle: true });
pool.on("error", (error) => console.error(error));

/** Does nothing if the table exists. */
export async function createTable(): Promise<void> {
  await pool.query(`CREATE TABLE IF NOT EXISTS assistant_documents (
    id serial PRIMARY KEY, tenant text NOT NULL, body text NOT NULL, summary text)`);
}

/** Returns the new document's id. */
export async function insertDocument(
  tx: pg.PoolClient,
  tenant: string,
  body: string,
): Promise<number> {
  const sql = "INSERT INTO assistant_documents (tenant, body) VALUES ($1, $2) RETURNING id";
  return (await tx.query(sql, [tenant, body])).rows[0].id;
}

/** Returns a document's text. */
export async function readDocument(id: number): Promise<string> {
  const { rows } = await pool.query("SELECT body FROM assistant_documents WHERE id = $1", [id]);
  return rows[0].body;
}

/** It is safe to repeat. */
export async function saveSummary(id: number, summary: string): Promise<void> {
  await pool.query("UPDATE assistant_documents SET summary = $2 WHERE id = $1", [id, summary]);
}
