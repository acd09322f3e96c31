/** The application's only table: one row for each question, with its answer and its task's id. */
import type { ChatKey, NewTurn } from "etask/dashboard";
import pg from "pg";
import type { Message } from "./message.ts";

const url = process.env.ETASK_STORE ?? "";
if (!url.startsWith("postgres")) throw new Error("Set ETASK_STORE to a postgres:// URL.");

const pool = new pg.Pool({ connectionString: url, allowExitOnIdle: true });
pool.on("error", (error) => console.error(error));

/** Does nothing if the table exists. */
export async function createTable(): Promise<void> {
  await pool.query(`CREATE TABLE IF NOT EXISTS chat_turns (
    number serial PRIMARY KEY, owner text NOT NULL, chat text NOT NULL, id text NOT NULL,
    task text NOT NULL UNIQUE, question json NOT NULL, answer json, UNIQUE (owner, chat, id))`);
}

/** `regenerate` replaces the question, and deletes all that follows it. It is safe to repeat. */
export async function saveQuestion({ chat, message, regenerate, options }: NewTurn): Promise<void> {
  await pool.query(
    `WITH later AS (
       DELETE FROM chat_turns WHERE $6 AND owner = $1 AND chat = $2 AND number > (
         SELECT number FROM chat_turns WHERE owner = $1 AND chat = $2 AND id = $3 AND task <> $4))
     INSERT INTO chat_turns (owner, chat, id, task, question) VALUES ($1, $2, $3, $4, $5)
     ON CONFLICT (owner, chat, id) DO UPDATE SET task = $4, question = $5, answer = NULL
     WHERE $6 AND chat_turns.task <> $4`,
    [chat.owner, chat.id, message.id, options.id, message, regenerate],
  );
}

/** It is safe to repeat, and does nothing if an edit has replaced the task. */
export async function saveAnswer(task: string, message: Message): Promise<void> {
  await pool.query("UPDATE chat_turns SET answer = $2 WHERE task = $1", [task, message]);
}

/** Returns all messages, or those up to the question of `task`, which a replay gets too. */
export async function loadMessages(chat: ChatKey, task?: string): Promise<Message[]> {
  const { rows } = await pool.query(
    `SELECT task, question, answer FROM chat_turns WHERE owner = $1 AND chat = $2
     AND ($3::text IS NULL OR number <= (SELECT number FROM chat_turns WHERE task = $3))
     ORDER BY number`,
    [chat.owner, chat.id, task],
  );
  return rows.flatMap((row) =>
    row.answer && row.task !== task ? [row.question, row.answer] : [row.question],
  );
}
