// The guards that no test can need alone, by the names that `npm run guards` prints.
//
// `with` names the guards that cover an entry: a test must fail without all of them together. An
// entry without it is a probe, or is covered by a check that is no guard.
import { readdirSync } from "node:fs";

/** Only PostgreSQL gets the guards whose names begin so. Long tests must need them. */
export const OF_POSTGRES = [];

/** @type {Record<string, { why: string, with?: string[] }>} */
export const LISTED = {};

for (const file of readdirSync(new URL("listed", import.meta.url))) {
  const part = await import(`./listed/${file}`);
  Object.assign(LISTED, part.LISTED);
  OF_POSTGRES.push(...(part.OF_POSTGRES ?? []));
}
