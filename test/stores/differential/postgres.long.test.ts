import { AssertionError } from "node:assert";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { PostgresStore } from "../../../src/store/postgres/postgres-store.ts";
import { newStoreIn, openDriverAt, postgresForFile } from "../../support/postgres-harness.ts";
import { editRoutine, PADDING } from "../postgres/commit-paths.ts";
import { sequences } from "./commands.ts";
import { RUNS, TEST_MS_MAX, underLimits } from "./limits.ts";
import { runSequence } from "./run-sequence.ts";
import { serverWorld } from "./worlds.ts";

// What is compared here are answers; durability is not, and waiting for the disk takes time.
const server = postgresForFile({ fsync: "off" });

/** Each way to write a commit, with the routine and the expression that judge its guards. */
const PATHS = [
  { name: "small commits", added: [], in: "commit", kind: "guard_kinds[i]" },
  { name: "large commits", added: [PADDING], in: "write_if", kind: "w.kind" },
];
/** In the order of their numbers in SQL. */
const GUARD_KINDS = ["absent", "present", "unchanged", "created"];

describe.each(PATHS)("differential: $name", { timeout: TEST_MS_MAX }, (path) => {
  function answersAsModel(store: PostgresStore) {
    const commit = store.commit.bind(store);
    store.commit = async (parts) =>
      (await commit([...parts, ...path.added])).slice(0, parts.length);
    const world = serverWorld("PostgreSQL", store);
    return fc.property(sequences, (commands) => runSequence(commands, [world]));
  }

  test("PostgreSQL answers as the model does", async () => {
    await using store = await openDriverAt(newStoreIn(server().url));
    await fc.assert(answersAsModel(store), underLimits(RUNS));
  });

  test.each(GUARD_KINDS)("it does not if the guard %s always holds", async (kind) => {
    const url = newStoreIn(server().url);
    await using store = await openDriverAt(url);
    const routine = `${new URL(url).searchParams.get("schema")}.${path.in}`;
    const judge = `case ${path.kind}`;
    const mutant = `${judge} when ${GUARD_KINDS.indexOf(kind)} then true`;
    await editRoutine(server(), routine, judge, mutant);
    const run = fc.assert(answersAsModel(store), { numRuns: RUNS, endOnFailure: true });
    await expect(run).rejects.toMatchObject({ cause: expect.any(AssertionError) });
  });
});
