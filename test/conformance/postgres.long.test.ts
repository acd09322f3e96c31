import { afterAll } from "vitest";
import { describeConformance } from "../support/describe-conformance.ts";
import { openPostgresHarness, postgresForFile } from "../support/postgres-harness.ts";
import { startPgBouncer } from "../support/postgres-server.ts";

// With a slow flush, revisions are written long before they may be read.
const server = postgresForFile({ commit_delay: 500, commit_siblings: 0 });
let bouncer: ReturnType<typeof startPgBouncer> | undefined;
afterAll(async () => (await bouncer?.catch(() => {}))?.[Symbol.asyncDispose]());

describeConformance([
  { name: "PostgreSQL", open: () => openPostgresHarness(server().url) },
  {
    name: "PostgreSQL behind PgBouncer",
    open: async () => {
      bouncer ??= startPgBouncer(server());
      return openPostgresHarness((await bouncer).url);
    },
  },
]);
