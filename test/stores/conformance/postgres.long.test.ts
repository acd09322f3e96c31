import { afterAll } from "vitest";
import { describeConformance } from "../../support/describe-conformance.ts";
import { openPostgresHarness } from "../../support/postgres-harness.ts";
import { type Database, SETUPS } from "../postgres/setups.ts";

/** With a slow flush, revisions are written long before they may be read. */
const SLOW_FLUSH = { commit_delay: 500, commit_siblings: 0 };

describeConformance(
  SETUPS.map((setup) => {
    let database: Promise<Database> | undefined;
    afterAll(async () => (await database?.catch(() => {}))?.[Symbol.asyncDispose]());
    return {
      name: setup.name,
      open: async () => {
        database ??= setup.start(SLOW_FLUSH);
        return openPostgresHarness((await database).url);
      },
    };
  }),
);
