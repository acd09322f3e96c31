import { createHash } from "node:crypto";
import { beforeAll, describe, expect, test } from "vitest";
import { pollChanges, type TaskChange, watchTasks } from "../../../src/backend/watch-tasks.ts";
import { systemClock } from "../../../src/base/time/clock.ts";
import { createApp, openStore } from "../../../src/index.ts";
import { del, put } from "../../../src/store/part.ts";
import { keyRange, prefixRange } from "../../../src/store/range.ts";
import type { RangePage, Revision, Store } from "../../../src/store/store.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { postgresForFile } from "../../support/postgres-harness.ts";
import { type PostgresServer, startPostgres } from "../../support/postgres-server.ts";
import { SETUPS } from "./setups.ts";
import { putText } from "./support.ts";

const hashOf = (n: number) => createHash("sha1").update(String(n)).digest();

/** Changes tasks with unordered ids twice, removes every second one, and notes each change. */
async function writeBacklog(url: string, tasks: number) {
  await using store = await openStore(url);
  await using app = await createApp({ store, tasks: [], beat: false, logger: false });
  const ids = Array.from({ length: tasks }, (_, n) => hashOf(n).toString("hex"));
  await Promise.all(ids.map((id) => app.tasks.enqueue("job", id, { id })));
  const after = await currentRevision(store);
  const expected: Pick<TaskChange, "id" | "task">[] = [];
  for (const action of ["cancel", "retry"] as const) {
    for (const id of ids) {
      await app.tasks[action](id);
      expected.push({ id, task: await app.tasks.handle(id).state() });
    }
  }
  for (const id of ids.filter((_, n) => n % 2 === 0)) {
    await app.tasks.cancel(id);
    expected.push({ id, task: await app.tasks.handle(id).state() });
    await app.backend.remove(id);
    expected.push({ id, task: undefined });
  }
  return { after, expected };
}

/** A backend reports its counts when it ends, so this waits for all others to end. */
async function logRowsRead(server: PostgresServer): Promise<number> {
  const others = `select from pg_stat_activity
    where backend_type = 'client backend' and pid <> pg_backend_pid()`;
  await expect.poll(() => server.sql(others)).toEqual([]);
  const [row] = await server.sql(`select seq_tup_read + idx_tup_fetch as rows
    from pg_stat_user_tables where relname = 'log'`);
  return Number(row?.rows);
}

async function* poll(store: Store, start: Revision): AsyncGenerator<TaskChange> {
  for (let after = start; ;) {
    const page = await pollChanges(store, { after }, 60_000, { clock: systemClock });
    yield* page.changes;
    after = page.after;
  }
}

describe("with a backlog", () => {
  const sharedServer = postgresForFile({ fsync: "off", autovacuum: "off" });
  let backlog: Awaited<ReturnType<typeof writeBacklog>>;
  beforeAll(async () => {
    backlog = await writeBacklog(sharedServer().url, 400);
  });

  test.each([
    ["a watch", (store: Store, after: Revision) => watchTasks(store, "", after, undefined)],
    ["polling", poll],
  ])("postgres: %s reads few rows of the log for each change it is behind", async (_, follow) => {
    const server = sharedServer();
    const { after, expected } = backlog;
    const before = await logRowsRead(server);
    const changes: typeof expected = [];
    {
      await using store = await openStore(server.url);
      for await (const { id, task } of follow(store, after)) {
        if (changes.push({ id, task }) === expected.length) break;
      }
    }
    expect(changes).toEqual(expected);
    const rowsPerChange = ((await logRowsRead(server)) - before) / changes.length;
    expect(rowsPerChange).toBeGreaterThan(1);
    // A scan for each task makes it more than 300.
    expect(rowsPerChange).toBeLessThan(40);
  });
});

test.each(SETUPS)("$name: reads of the past show what was read then", async (setup) => {
  await using server = await setup.start({ fsync: "off" });
  await using store = await openStore(server.url);
  const reads: { prefix: string; limit: number; page: RangePage }[] = [];
  const readAgain = async ({ prefix, limit, page }: (typeof reads)[number]) => {
    const { revision } = page;
    expect(await store.range(prefixRange(prefix), { limit, revision })).toEqual(page);
  };
  for (let round = 0; round < 400; round += 1) {
    const bytes = hashOf(round);
    const writes = [...bytes].map((byte, group) => {
      const key = `${group}/${byte % 5}`;
      return byte < 80 ? del(key) : put(key, bytes);
    });
    await store.commit([{ guards: [], writes }]);
    const [prefix, limit] = [`${round % 21}/`, 2 + (round % 5)];
    reads.push({ prefix, limit, page: await store.range(prefixRange(prefix), { limit }) });
    await Promise.all(reads.slice(round >> 1, (round >> 1) + 2).map(readAgain));
  }
  for (const read of reads.toReversed()) await readAgain(read);
});

test("postgres: the index of the log outlives neither a restore nor a compaction", async () => {
  await using server = await startPostgres({ fsync: "off" });
  await using store = await openStore(server.url);
  const revision = await putText(store, "a", "first");
  const read = () => store.range(keyRange("a"), { limit: 1, revision });
  const first = await read();
  const overwriteAndRead = async (key: string) => {
    for (let n = 0; n < 12; n += 1) {
      await putText(store, key);
      expect(await read()).toEqual(first);
    }
  };
  await using backup = await server.copy();
  await overwriteAndRead("a");
  await server.crash();
  backup.port = server.port;
  await backup.start();
  expect(await read()).toEqual(first);
  await overwriteAndRead("b");
  const middle = await putText(store, "a");
  await overwriteAndRead("a");
  await store.upkeep?.compact(middle);
  await expect(read()).rejects.toMatchObject({ code: "HISTORY_LOST" });
});
