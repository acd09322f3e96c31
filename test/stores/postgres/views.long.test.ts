/** The SQL views, compared with the API. */

import { readFile } from "node:fs/promises";
import * as fc from "fast-check";
import { afterAll, describe, expect, test } from "vitest";
import { readTree } from "../../../src/backend/task-tree.ts";
import { createApp, defineTask, openStore } from "../../../src/index.ts";
import { installSql } from "../../../src/store/postgres/sql/install.ts";
import { TASK_STATES } from "../../../src/task/records/state.ts";
import { POSTGRES_VERSIONS } from "../../support/extent.ts";
import { type PostgresServer, startPostgres } from "../../support/postgres-server.ts";
import { setupWarnings } from "./server-states.ts";
import { begin, connect, putText } from "./support.ts";

const SPEC = {
  v: 1,
  id: "a",
  name: "job",
  queue: "default",
  priority: 5,
  createdAt: 1,
  sequence: "0".repeat(26),
};
const TASK_COLUMNS = `id, name, queue, state, priority, attempt, tags, parent, worker, created_at,
  due_at, started_at, finished_at, expires_at, deadline_at, input, result, error, reason`;

function rowOf(view: object | undefined, columns = TASK_COLUMNS) {
  const fieldOf = (column: string) => column.replace(/_(.)/, (_, first) => first.toUpperCase());
  return Object.fromEntries(
    columns.split(/,\s+/).map((column) => [column, Object(view)[fieldOf(column)] ?? null]),
  );
}

const time = fc.integer({ min: 1, max: 4e12 });
const payload = fc
  .jsonValue({ maxDepth: 2 })
  .filter((v) => !JSON.stringify(v).includes("__proto__"));
const failure = fc.record({ name: fc.constant("Error"), message: fc.string() });
const specs = fc.record(
  { input: payload, dueAt: time, expiresAt: time, deadlineAt: time, tags: fc.subarray(["a", "b"]) },
  { requiredKeys: [] },
);
const states = fc.record(
  {
    ...{ attempt: fc.nat(2), at: time, takenAt: time, dueAt: time, refused: fc.nat(1) },
    ...{ result: payload, error: failure, priority: fc.nat(9), queue: fc.constant("moved") },
    ...{ worker: fc.constant("w"), hand: fc.nat(9), calls: fc.constant("node") },
  },
  { requiredKeys: ["attempt", "at", "worker"] },
);

describe.each(POSTGRES_VERSIONS)("PostgreSQL %i", (version) => {
  let started: PostgresServer | undefined;
  let databases = 0;
  afterAll(() => started?.[Symbol.asyncDispose]());

  /** An app on a new database, which nothing changes in the background. */
  async function open({ encoding = "UTF8", before = "select", tend = false } = {}) {
    started ??= await startPostgres({}, version);
    const server = started;
    const name = `db${++databases}`;
    await server.sql(`create database ${name} template template0 locale 'C' encoding ${encoding}`);
    const sql = (text: string) => server.sql(text, name);
    await sql(before);
    const url = server.url.replace(/postgres$/, name);
    const job = defineTask({ name: "job", run: (input: unknown) => input });
    const flow = defineTask({
      name: "flow",
      run: async (_: null, ctx) => {
        await ctx.step("größe?", () => 1);
        await ctx.run(job, 2, { as: "child" });
        await ctx.map(job, [3, 4]);
        await ctx
          .step("bad", () => Promise.reject(new Error("no")), { retry: { attempts: 1 } })
          .catch(() => {});
        await ctx.callback("approve", { timeout: "1d" });
        await ctx.sleep("pause", "1h");
      },
    });
    const store = await openStore(url, { tend });
    const app = await createApp({ store, tasks: [job, flow], logger: false, beat: false });
    const put = (key: string, record: object) => putText(store, key, JSON.stringify(record));
    const close = () => app.close().then(() => store.close());
    return { server, name, url, sql, store, app, job, flow, put, [Symbol.asyncDispose]: close };
  }

  test("tasks agree with app.tasks.get in every state", async () => {
    await using db = await open();
    await using client = await connect(db.url);
    let count = 0;
    for (const state of [undefined, ...TASK_STATES]) {
      const agrees = fc.property(specs, states, async (spec, rest) => {
        const id = `t${++count}`;
        await db.put(`task/${id}#spec`, { ...SPEC, id, ...spec });
        if (state) await db.put(`task/${id}#state`, { v: 1, state, ...rest });
        const { rows } = await client.query(`select ${TASK_COLUMNS} from etask.task($1)`, [id]);
        expect(rows).toEqual([rowOf(await db.app.tasks.get(id))]);
      });
      await fc.assert(agrees, { seed: count, numRuns: 12 });
    }
    await db.put("task/d#spec", { ...SPEC, id: "d" });
    for (const deferred of [{ checkAt: 9 }, { checkAt: 9, dueAt: 5 }, { checkAt: 7 }]) {
      await db.put("task/d#state", {
        v: 1,
        state: "scheduled",
        attempt: 1,
        at: 1,
        dueAt: 9,
        deferred,
      });
      const { rows } = await client.query(`select ${TASK_COLUMNS} from etask.task('d')`);
      expect(rows).toEqual([rowOf(await db.app.tasks.get("d"))]);
    }
  });

  test("due_at agrees for every wait, asleep and awake", async () => {
    await using db = await open();
    const task = { id: "w", name: "job", queue: "default", priority: 5 };
    const scheduled = (dueAt: number, until?: number) => ({
      ...{ state: "scheduled", dueAt, asleep: { on: [], until, task } },
    });
    const awake = { takenAt: 3, waitsFor: "nap", until: 70 };
    const running = { state: "running", worker: "w", hand: 1 };
    const cases: [state: object, awake: unknown, dueAt: number | undefined][] = [
      [scheduled(50, 50), awake, 50],
      [scheduled(90, 50), undefined, 90],
      [scheduled(20, 50), undefined, 50],
      [scheduled(90), awake, undefined],
      [running, awake, 70],
      [running, { ...awake, until: undefined }, undefined],
      [running, { ...awake, takenAt: 2 }, undefined],
      [running, "damaged", undefined],
      [running, undefined, undefined],
      [{ state: "pending" }, awake, undefined],
      [{ state: "succeeded" }, awake, undefined],
    ];
    await db.put("task/w#spec", { ...SPEC, id: "w" });
    for (const [state, awake, dueAt] of cases) {
      await db.put("task/w#state", { v: 1, attempt: 1, at: 1, takenAt: 3, ...state });
      await db.put("task/w#progress", { v: 1, percent: 0, attempt: 1, at: 1, awake });
      const view = await db.app.tasks.get("w");
      expect([view?.id, view?.dueAt?.getTime()]).toEqual(["w", dueAt]);
      expect(await db.sql(`select ${TASK_COLUMNS} from etask.task('w')`)).toEqual([rowOf(view)]);
    }
  });

  test("the planner expects a task's state to cost one lookup, whatever the history", async () => {
    await using db = await open();
    for (let n = 0; n < 20; n += 1) await db.job.delayMany(Array(100).fill(n));
    await db.sql("analyze");
    const planOf = async (where: string) => {
      const [row] = await db.sql(`explain (format json) select id from etask.tasks ${where}`);
      return Object(row)["QUERY PLAN"][0].Plan;
    };
    // A high estimate makes the server compile the query, which takes a second.
    const [all, failed] = [await planOf(""), await planOf("where state = 'failed'")];
    expect((failed["Total Cost"] - all["Total Cost"]) / all["Plan Rows"]).toBeLessThan(15);
  });

  test("an older view is replaced in place, once no transaction reads it", async () => {
    await using db = await open();
    await db.job.delay(1, { id: "a" });
    const older = `create or replace view etask.tasks with (security_barrier) as select * from old`;
    await db.sql(`create table old as table etask.tasks with no data; ${older};
      comment on view etask.tasks is null; create view mine as select id from etask.tasks`);
    const start = async () => (await openStore(db.url)).close();
    await using client = await connect(db.url);
    await client.query("begin; table mine");
    await start();
    await client.query("commit");
    expect(await db.sql("table mine")).toEqual([]);
    await start();
    expect(await db.sql("table mine")).toEqual([{ id: "a" }]);
    expect(await db.sql("select reloptions from pg_class where relname = 'tasks'")).toEqual([
      { reloptions: ["security_barrier=true"] },
    ]);
  });

  test("a workflow's steps agree with its tree, without seeds and forgotten steps", async () => {
    await using db = await open({ tend: true });
    const worker = db.app.createWorker();
    await worker.start();
    await db.flow.delay(null, { id: "f" });
    await expect.poll(() => db.sql("select from etask.steps where name = 'pause'")).toHaveLength(1);
    await worker.stop();
    const tasks = await db.sql(`select ${TASK_COLUMNS} from etask.tasks`);
    expect(tasks).toHaveLength(4);
    for (const row of tasks) expect(row).toEqual(rowOf(await db.app.tasks.get(String(row.id))));
    const { steps = [] } = (await readTree(db.store, "f")) ?? {};
    const columns = "name, kind, state, finished_at, due_at, error";
    const rows = steps.map((s) => rowOf({ ...s, finishedAt: s.endedAt, dueAt: s.until }, columns));
    expect(new Set(await db.sql(`select ${columns} from etask.task_steps('f')`))).toEqual(
      new Set(rows),
    );
    expect(await db.sql("select json_object_agg(name, result) r from etask.steps")).toMatchObject([
      { r: { "größe?": 1, child: 2, "approve:token": null } },
    ]);
    await db.put("task/f#spec", { ...SPEC, round: 2, forgot: { x: 3 } });
    for (const key of ["_2_x", "_2-3_x"])
      await db.put(`step/f#${key}`, { kind: "time", result: key });
    expect(await db.sql("select name, result from etask.steps")).toEqual([
      { name: "x", result: "_2-3_x" },
    ]);
  });

  test("schedules agree with app.schedules.get", async () => {
    await using db = await open();
    const { schedules } = db.app;
    await schedules.create("a", { task: "job", cron: "@daily", input: [1], tags: ["t"] });
    await schedules.create("b", { task: "job", every: "1h" });
    await schedules.trigger("a");
    await schedules.pause("b");
    const columns = `name, task, queue, priority, tags, cron, time_zone, at, next_run, last_run,
      fired, skipped, created_at, updated_at, input`;
    expect(
      await db.sql(`select ${columns}, paused, every::text from etask.schedules order by 1`),
    ).toEqual([
      { ...rowOf(await schedules.get("a"), columns), paused: false, every: null },
      { ...rowOf(await schedules.get("b"), columns), paused: true, every: "01:00:00" },
    ]);
  });

  test.each([
    ["UTF8", "\ufffd", "ü😀"],
    ["LATIN1", "?", "??"],
    ["SQL_ASCII", "?", "ü😀"],
  ])("nothing stored makes a query fail in %s", async (encoding, mark, foreign) => {
    await using db = await open({ encoding });
    const cases = [
      ["ü\0\\u0000\\\0\udc00\ud800", `ü${mark}\\u0000\\${mark.repeat(3)}`],
      ["ü😀\\303\0", `${foreign}\\303${mark}`],
      [Number.MAX_VALUE, Number.MAX_VALUE],
      ["$etask.encoded", "$etask.encoded"],
      [{ "$etask.encoded": "AA==", name: "job" }, null],
    ];
    for (const [input, shown] of cases) {
      await db.put("task/a#spec", { ...SPEC, input });
      await db.put("task/a#state", { result: input, error: { name: "E", encoded: {} } });
      expect(
        await db.sql("set client_encoding = utf8; select input, result, error from etask.tasks"),
      ).toEqual([{ input: shown, result: shown, error: { name: "E" } }]);
    }
    const fields = "kind createdAt at dueAt attempt priority tags error definition runs done".split(
      " ",
    );
    const wrong = [1e300, "x", [], {}, null, true].map((value) =>
      JSON.stringify(Object.fromEntries(fields.map((field) => [field, value]))),
    );
    const deep = "[".repeat(100_000) + "]".repeat(100_000);
    for (const text of ["", "{", "\0", "7", "[]", '{"at":1e999999}', deep, ...wrong]) {
      const keys = ["task/a#spec", "task/a#state", "step/a#x", "schedule/a"];
      await Promise.all(keys.map((key) => putText(db.store, key, text)));
      expect(
        await db.sql("table etask.steps; table etask.schedules; table etask.tasks"),
      ).toMatchObject([{ id: "a", created_at: null }]);
    }
  });

  test("a deposit shows from its commit on, and a write once it is durable", async () => {
    await using db = await open();
    const shown = async () =>
      (await db.sql("select id || ' ' || state as t from etask.tasks order by 1")).map(
        ({ t }) => t,
      );
    await db.job.delay(1, { id: "a" });
    await db.app.tasks.cancel("a");
    await using tx = await begin(db.url);
    await db.job.delay(2, { id: "b", tx });
    await db.app.close();
    await db.store.close();
    expect(await shown()).toEqual(["a cancelled"]);
    await tx.query("commit");
    await db.sql(`insert into etask.inbox select k, 'z', '{"dueAt":1}', '{}', '{}'
      from unnest('{task/a#spec,task/b#spec}'::bytea[]) k`);
    expect(await shown()).toEqual(["a cancelled", "b pending"]);
    await db.sql(`delete from etask.inbox; select etask.write(etask.lock(),
      '{task/a#spec,task/a#state,task/c#spec}', '{null,null,"{}"}', null)`);
    expect(await shown()).toEqual(["a cancelled"]);
    await db.sql("insert into etask.durable select max(revision) from etask.log");
    expect(await shown()).toEqual(["c pending"]);
  });

  test("the guide runs, and its role reads only the views, also on a replica", async () => {
    await using db = await open({
      before: "alter default privileges revoke execute on routines from public",
    });
    await db.job.delay(1, { id: "order-42" });
    const guide = await readFile(new URL("../../../docs/guides/sql.md", import.meta.url), "utf8");
    const [reading = ""] = guide.split("\n## Enqueue from SQL\n");
    const blocks = reading.match(/(?<=```sql\n)[^`]+/g) ?? [];
    await db.sql(`insert into etask.entries select ('task/' || n || '#spec')::bytea, '{}', 0, 0, 1
      from generate_series(1, 5000) n; analyze etask.entries`);
    const rowsRead = async (from: string) => {
      const [row] = await db.sql(`select * from ${from};
        select sum(pg_stat_get_xact_tuples_returned(oid)) as n from pg_class
        where relname in ('entries', 'entries_pkey', 'tasks_by_id')`);
      return Number(row?.n);
    };
    expect(await rowsRead("etask.tasks")).toBeGreaterThan(5_000);
    expect(await rowsRead("etask.task('7'), etask.task_steps('7')")).toBeLessThan(100);
    for (const block of blocks) await db.sql(block);
    expect(await rowsRead("etask.tasks where id = '7'")).toBeLessThan(100);
    await using replica = await db.server.copy({ follows: true });
    await replica.start();
    const read = (text: string) => replica.sql(`set role reports; ${text}`, db.name);
    expect(await read(`table etask.schedules; ${blocks[2]} ${blocks[0]}`)).toEqual([
      { name: "job", tasks: "1", failed: "0", duration: null },
    ]);
    await expect(read("table etask.entries")).rejects.toThrow("permission denied");
  });

  test("an application's table named tasks is left alone, until it is renamed", async () => {
    await using db = await open({
      before: 'create role "a$$b"; create schema etask create table tasks ()',
    });
    const logger = setupWarnings();
    await (await createApp({ store: db.url, tasks: [], logger })).close();
    expect(logger.all.join()).toMatch(/lacks the SQL for views.*renamed/);
    await db.job.delay(1, { id: "a" });
    await db.sql(installSql("etask", "a$$b"));
    const read = () => db.sql('set role "a$$b"; table etask.tasks');
    await expect(read()).rejects.toThrow("permission denied");
    await db.sql(`alter table etask.tasks rename to todos; ${installSql("etask")}`);
    expect(await read()).toMatchObject([{ id: "a" }]);
  });
});
