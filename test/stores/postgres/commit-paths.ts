/** Chooses and observes the way in which the procedure `commit` writes. */
import { del, type Part } from "../../../src/store/part.ts";
import { SMALL_WRITES_MAX } from "../../../src/store/postgres/sql/small-commit.ts";
import type { PostgresServer } from "../../support/postgres-server.ts";

/** Has no effect, but too many writes for the block of small commits. */
export const PADDING: Part = {
  guards: [],
  writes: Array.from({ length: SMALL_WRITES_MAX + 1 }, (_, n) => del(`unused/${n}`)),
};

/** Replaces `text` in an installed routine, such as `etask.commit`. @throws if it has none. */
export async function editRoutine(
  server: PostgresServer,
  routine: string,
  text: string,
  replacement: string,
): Promise<void> {
  const [row] = await server.sql(`select pg_get_functiondef('${routine}'::regproc) as source`);
  const source = String(row?.source);
  if (!source.includes(text)) throw new Error(`${routine} does not contain "${text}"`);
  await server.sql(source.replaceAll(text, replacement));
}
