import fc from "fast-check";
import { test } from "vitest";
import { openDriverAt } from "../../support/postgres-harness.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { sequences } from "./commands.ts";
import { RUNS, TEST_MS_MAX, underLimits } from "./limits.ts";
import { runSequence } from "./run-sequence.ts";
import { serverWorld } from "./worlds.ts";

test("differential: PostgreSQL answers as the model does", { timeout: TEST_MS_MAX }, async () => {
  // What is compared here are answers; durability is not, and waiting for the disk takes time.
  await using server = await startPostgres({ fsync: "off" });
  await using store = await openDriverAt(server.url);
  const world = serverWorld("PostgreSQL", store);
  await fc.assert(
    fc.asyncProperty(sequences, (commands) => runSequence(commands, [world])),
    underLimits(RUNS),
  );
});
