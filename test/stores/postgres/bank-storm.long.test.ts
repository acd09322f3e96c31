import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import { createApp, defineTask } from "../../../src/index.ts";
import { compiledProgram } from "../../support/compiled-program.ts";
import { startPostgres } from "../../support/postgres-server.ts";

const PER_ROUND = 50;
const ROUNDS = [
  ["SIGKILL", "after", "runs"],
  ["SIGSTOP", "before", "runs"],
  ["SIGSTOP", "after", "crashes"],
  ["SIGKILL", "before", "crashes"],
] as const;

test("every transfer is booked once, whatever is killed, frozen or restarted", async () => {
  // A crash would lose commits, if steps did not override this.
  await using server = await startPostgres({ synchronous_commit: "off" });
  await server.sql(`create table accounts as select generate_series(0, 49) as id, 0 as balance;
    create table ledger (id serial, amount int)`);
  const transfer = defineTask({ name: "transfer", run: (_id: number): number[] => [] });
  await using app = await createApp({ store: server.url, tasks: [transfer], logger: false });
  const program = compiledProgram(new URL("./bank-worker.ts", import.meta.url));
  const start = (...fault: string[]): ChildProcess => {
    const child = fork(program, [server.url, ...fault], { execArgv: [] });
    onTestFinished(() => void child.kill("SIGKILL"));
    return child;
  };
  const until = (query: string) => expect.poll(() => server.sql(query)).not.toEqual([]);
  const results: number[][] = [];

  for (const [signal, when, database] of ROUNDS) {
    const ids = Array.from({ length: PER_ROUND }, (_, index) => results.length + index + 1);
    const tasks = await Promise.all(ids.map((id) => transfer.delay(id)));
    const victim = start(signal, when, "25");
    await once(victim, "message");
    const other = start();
    if (database === "crashes") {
      await until(`select from ledger offset ${2 * results.length + 60}`);
      await server.crash();
      await server.start();
    } else if (signal === "SIGSTOP") {
      // Two attempts overlap: the second waits for the row of the first.
      await until(`select from pg_stat_activity
        where wait_event_type = 'Lock' and query like 'select %etask_transactions.put(%'`);
      victim.kill("SIGCONT");
    }
    results.push(...(await Promise.all(tasks.map((task) => task.result()))));
    // A frozen worker wakes after its tasks have ended.
    for (const child of [victim, other].filter(({ connected }) => connected)) {
      child.kill("SIGCONT");
      child.send("stop");
      await once(child, "exit");
    }
  }

  const ledger = await server.sql("select id from ledger order by abs(amount), amount");
  expect(ledger.map(({ id }) => id)).toEqual(results.flat());
  const sent = (account: number) =>
    results.reduce((sum, _, index) => ((index + 1) % 50 === account ? sum + index + 1 : sum), 0);
  expect(await server.sql("select balance from accounts order by id")).toEqual(
    Array.from({ length: 50 }, (_, id) => ({ balance: sent((id + 49) % 50) - sent(id) })),
  );
  expect((await app.tasks.list({ state: "failed" })).items).toEqual([]);
});
