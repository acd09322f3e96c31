/** The statements of the common operations on PostgreSQL. Each is a round trip. */
import { expect, test, vi } from "vitest";
import { createApp, defineTask, openStore } from "../../../src/index.ts";
import { Connection } from "../../../src/store/postgres/connection.ts";
import { SETUPS } from "../../stores/postgres/setups.ts";
import { startPostgres } from "../../support/postgres-server.ts";

test.each(SETUPS)("$name: a current schema opens with one statement", async (setup) => {
  await using db = await setup.start();
  await (await openStore(db.url)).close();
  using statements = vi.spyOn(Connection.prototype, "run");
  await using _store = await openStore(db.url, { tend: false });
  expect(statements).toHaveBeenCalledTimes(1);
});

test("an awaited task costs three commits, and no read", async () => {
  await using server = await startPostgres({ fsync: "off" });
  const define = () => defineTask({ name: "job", run: (n: number) => n });
  const job = define();
  await using _producer = await createApp({ store: server.url, tasks: [job], logger: false });
  await using consumer = await createApp({ store: server.url, tasks: [define()], logger: false });
  await consumer.createWorker().start();
  using statements = vi.spyOn(Connection.prototype, "run");
  const callsOfTask = async () => {
    statements.mockClear();
    await (await job.delay(1)).result();
    return statements.mock.calls.map(
      ([{ text }]) => /(?:call|from) "etask"\.(\w+)\(/.exec(text)?.[1],
    );
  };
  // The worker's start and its periodic work add statements to some tasks, so wait for a calm run.
  const ofThreeTasks = async () => {
    const calls = [];
    for (let n = 0; n < 3; n += 1) calls.push(await callsOfTask());
    return calls;
  };
  await expect.poll(ofThreeTasks).toEqual(Array(3).fill(["commit", "commit", "commit"]));
});
