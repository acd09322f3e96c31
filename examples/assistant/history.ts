/** The application's only table: one row for each question and its answer. */
import type { UIMessage } from "ai";
import type { ChatKey } from "etask/dashboard";
import pg from "pg";

const url = process.env.ETASK_STORE ?? "";
if (!url.startsWith("postgres")) throw new Error("Set ETASK_STORE to a postgres:// URL.");

const pool = new pg.Pool({ connectionString: url, allowExitOnIdle: true });
pool.on("error", (error) => console.error(error));

/** Does nothing if the table exists. */
export async function createTable(): Promise<void> {
  await pool.query(`CREATE TABLE IF NOT EXISTS assistant_turns (
    number serial PRIMARY KEY, owner text NOT NULL, chat text NOT NULL, id text NOT NULL,
    question json NOT NULL, answer json, UNIQUE (owner, chat, id))`);
}

/** Returns its turn's number, also if it was stored before. `regenerate` deletes its answer. */
export async function saveQuestion(chat: ChatKey, message: UIMessage, regenerate: boolean) {
  const { rows } = await pool.query(
    `INSERT INTO assistant_turns (owner, chat, id, question) VALUES ($1, $2, $3, $4)
     ON CONFLICT (owner, chat, id) DO UPDATE
     SET answer = CASE WHEN $5 THEN NULL ELSE assistant_turns.answer END RETURNING number`,
    [chat.owner, chat.id, message.id, message, regenerate],
  );
  return rows[0].number as number;
}

/** It is safe to repeat. */
export async function saveAnswer(turn: number, message: UIMessage): Promise<void> {
  await pool.query("UPDATE assistant_turns SET answer = $2 WHERE number = $1", [turn, message]);
}

/** Returns all messages, or those up to the question of `turn`, which a replay gets too. */
export async function loadMessages(chat: ChatKey, turn?: number): Promise<UIMessage[]> {
  const { rows } = await pool.query(
    `SELECT number, question, answer FROM assistant_turns
     WHERE owner = $1 AND chat = $2 AND number <= coalesce($3, number) ORDER BY number`,
    [chat.owner, chat.id, turn],
  );
  return rows.flatMap(({ number, question, answer }) =>
    answer && number !== turn ? [question, answer] : [question],
  );
}
