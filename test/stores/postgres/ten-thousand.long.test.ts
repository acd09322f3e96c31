import pg from "pg";
import { expect, test } from "vitest";
import { type App, createApp, defineTask, type TaskView } from "../../../src/index.ts";
import { startPostgres } from "../../support/postgres-server.ts";
import { type Program, startProgram } from "../../support/program.ts";

const TRANSACTIONS = 10_000;
const CLIENTS = 8;
/** Transactions between two faults of each kind. */
const BETWEEN = { backends: 400, workers: 1_500 };
const TIMEOUT_MS = 300_000;

/**
 * Some tasks take a second, so that a worker has one to lose whenever it is killed. They do so only
 * once: a task that is running at several kills in a row would be failed as their cause.
 */
const WORKER = `
import { setTimeout as sleep } from "node:timers/promises";
import { createApp, defineTask } from "etask";

const ship = defineTask({
  name: "ship",
  run: (order, { attempt }) => (order % 50 === 1 && attempt === 1 ? sleep(1_000, order) : order),
});
// Real time: Beats are killed all the time, and an early expiry is only one more fault.
const app = await createApp({ tasks: [ship], beat: { leaseTtl: "2s" }, logger: false });
// Real time: the same goes for workers.
await app.createWorker({ concurrency: 100, leaseTtl: "3s" }).start();
console.log("started");
`;

const ship = defineTask({ name: "ship", retry: { attempts: 10 }, run: (order: number) => order });

const isRolledBack = (order: number) => order % 5 === 0;

/** Whether the error is that of a connection whose backend was terminated. */
function isCutOff(error: unknown): boolean {
  const { code, message } = error as { code?: string; message: string };
  return (
    ["57P01", "ECONNRESET", "EPIPE"].includes(code ?? "") ||
    /^Connection terminated|is not queryable$/.test(message)
  );
}

/** Runs one transaction; returns whether its end was confirmed. */
async function placeOrder(pool: pg.Pool, order: number): Promise<boolean> {
  let tx: pg.PoolClient | undefined;
  try {
    tx = await pool.connect();
    await tx.query("begin");
    await tx.query("insert into orders values ($1)", [order]);
    // Without an id of its own, so that nothing would hide a second task.
    await ship.delay(order, { tx });
    await tx.query(isRolledBack(order) ? "rollback" : "commit");
    tx.release();
    return true;
  } catch (error) {
    tx?.release(true);
    if (!isCutOff(error)) throw error;
    return false;
  }
}

/** Two worker processes, which are killed and replaced in turn. */
async function startWorkers(store: string) {
  const all: Program[] = [];
  const start = async () => {
    all.push(await startProgram(WORKER, { ETASK_STORE: store }));
  };
  await Promise.all([start(), start()]);
  await Promise.all(all.map((worker) => worker.line(/^started$/)));
  const replace = async () => {
    const older = all.at(-2) as Program;
    await older.line(/^started$/);
    older.signal("SIGKILL");
    expect(await older.ended, older.text).toBe("SIGKILL");
    await start();
  };
  let replacing = Promise.resolve();
  return {
    replaceOne() {
      replacing = replacing.then(replace);
      return replacing;
    },
    async [Symbol.asyncDispose]() {
      await Promise.all(all.map((worker) => worker[Symbol.asyncDispose]()));
    },
  };
}

async function allTasks({ tasks }: App): Promise<TaskView[]> {
  const all: TaskView[] = [];
  let cursor: string | undefined;
  do {
    const page = await tasks.list({ limit: 1_000, ...(cursor && { cursor }) });
    all.push(...page.items);
    cursor = page.cursor;
  } while (cursor);
  return all;
}

test(
  "tx: 10,000 transactions give one task for each committed row, while workers and backends are killed",
  async () => {
    await using server = await startPostgres();
    await server.sql("create table orders (id int primary key)");
    await using app = await createApp({ store: server.url, tasks: [ship], beat: false });
    await using workers = await startWorkers(server.url);
    const pool = new pg.Pool({ connectionString: server.url, max: CLIENTS });
    pool.on("error", () => {}).on("connect", (client) => client.on("error", () => {}));

    const confirmed = new Set<number>();
    let next = 0;
    const client = async () => {
      for (let order = next++; order < TRANSACTIONS; order = next++) {
        if (order % BETWEEN.backends === BETWEEN.backends / 2) await server.killBackends();
        if (order % BETWEEN.workers === BETWEEN.workers / 2) await workers.replaceOne();
        if (await placeOrder(pool, order)) confirmed.add(order);
      }
    };
    await Promise.all(Array.from({ length: CLIENTS }, client)).finally(() => pool.end());

    // The table is the truth, because the answer to a COMMIT may have been lost.
    const rows = await server.sql("select id from orders order by id");
    const committed = rows.map(({ id }) => id as number);
    expect(committed.filter(isRolledBack)).toEqual([]);
    const stored = new Set(committed);
    expect([...confirmed].filter((order) => !isRolledBack(order) && !stored.has(order))).toEqual(
      [],
    );
    // Transactions were cut off, but few.
    expect(confirmed.size).toBeLessThan(TRANSACTIONS);
    expect(confirmed.size).toBeGreaterThan(0.9 * TRANSACTIONS);

    const unfinished = async () => (await allTasks(app)).filter(({ finishedAt }) => !finishedAt);
    await expect.poll(() => server.sql("select from etask.inbox limit 1")).toEqual([]);
    await expect.poll(unfinished, { interval: 1_000 }).toEqual([]);
    const tasks = await allTasks(app);
    expect(tasks.map(({ input }) => input as number).sort((a, b) => a - b)).toEqual(committed);
    expect(tasks.filter(({ input, result }) => input !== result)).toEqual([]);
    // The killed workers were at work.
    expect(tasks.some(({ attempt }) => attempt > 1)).toBe(true);
  },
  TIMEOUT_MS,
);
