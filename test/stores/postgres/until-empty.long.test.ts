import { expect, test } from "vitest";
import { encrypt } from "../../../src/codec/index.ts";
import { createApp, defineTask } from "../../../src/index.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { connect } from "./support.ts";

const server = postgresForFile();

test.each([
  ["{ tx }", "plain"],
  ["SQL", "plain"],
  ["SQL", "encrypted"],
])("until empty: runs what %s has committed just before (%s)", async (how, data) => {
  const codec = data === "encrypted" && { codec: encrypt({ keys: [Buffer.alloc(32, 1)] }) };
  const ran: unknown[] = [];
  const mail = defineTask({ name: "mail", run: (to: string) => void ran.push(to) });
  const store = newStoreIn(server().url);
  await using app = await createApp({ store, tasks: [mail], logger: false, ...codec });
  const tx = await connect(store);
  try {
    const worker = app.createWorker();
    await worker.start();
    await tx.query("BEGIN");
    if (how === "SQL") {
      const schema = /schema=(\w+)/.exec(store)?.[1] ?? "etask";
      await tx.query(`select ${schema}.enqueue('mail', '"a"')`);
    } else {
      // The producer is gone before the commit, so it cannot move the task into the queue.
      await using producer = await createApp({ store, logger: false });
      await producer.tasks.enqueue("mail", "a", { tx });
    }
    await tx.query("COMMIT");
    expect(await worker.runUntilEmpty()).toEqual({ reason: "empty", left: [] });
    expect(ran).toEqual(["a"]);
  } finally {
    await tx.end();
  }
});
