import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "vitest";
import { Journal } from "../../../chaos/actors/journal.ts";
import type { StoreOp } from "../../../chaos/linear/store-op.ts";
import { gather } from "../../../chaos/oracle/evidence.ts";

test("a commit that was under way when its client was killed may have been applied", async () => {
  const directory = await mkdtemp(join(tmpdir(), "etask-evidence-"));
  const commit = (client: string, start: number): StoreOp => ({
    ...{ client, group: "g", start },
    action: { kind: "commit", expect: [], changes: [{ key: "g/a", value: `${client}#${start}` }] },
  });
  try {
    using journal = new Journal(join(directory, "client.1.journal.jsonl"), { synced: false });
    const answered = { ...commit("c/0", 1), end: 2 };
    journal.write({ kind: "asked", op: commit("c/0", 1) });
    journal.write({ kind: "op", op: answered });
    // Surely not applied, so it is no operation; the client went on.
    journal.write({ kind: "asked", op: commit("c/0", 3) });
    journal.write({ kind: "asked", op: commit("c/0", 4) });
    journal.write({ kind: "asked", op: commit("c/1", 5) });
    const { ops } = gather(directory, (at) => at);
    assert.deepEqual(ops, [answered, commit("c/0", 4), commit("c/1", 5)]);
  } finally {
    await rm(directory, { recursive: true, force: true });
  }
});
