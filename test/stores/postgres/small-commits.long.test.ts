/** The block for small commits: who takes it, what it writes, and under which settings. */
import { expect, test } from "vitest";
import { createApp, defineTask, openStore } from "../../../src/index.ts";
import { del, keyAbsent, keyPresent, type Part, put } from "../../../src/store/part.ts";
import { QUERY_SETTINGS } from "../../../src/store/postgres/sql/common.ts";
import { LARGE_BYTES } from "../../../src/store/postgres/sql/large-values.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { editRoutine, PADDING } from "./commit-paths.ts";
import { connect, putText } from "./support.ts";

const server = postgresForFile({ fsync: "off" });

async function install() {
  const url = newStoreIn(server().url);
  await (await openStore(url)).close();
  return { url, s: String(new URL(url).searchParams.get("schema")) };
}

test("tasks, steps and heartbeats are written by the block", async () => {
  const { url, s } = await install();
  await server().sql(`create table ${s}.others (key text)`);
  const note = `insert into ${s}.others select encode(unnest(write_keys), 'escape');`;
  await editRoutine(server(), `${s}.apply`, "\nbegin\n", `\nbegin ${note}\n`);
  const define = () =>
    defineTask({ name: "job", run: (text: string, ctx) => ctx.step("size", () => text.length) });
  const job = define();
  await using _producer = await createApp({ store: url, tasks: [job], logger: false });
  await using consumer = await createApp({ store: url, tasks: [define()], logger: false });
  await consumer.createWorker().start();
  await using store = await openStore(url, { tend: false });
  const others = () =>
    server().sql(`select key from ${s}.others where key ~ '^(task|step|worker)/'`);

  for (const size of [5, LARGE_BYTES, 4 * LARGE_BYTES]) {
    expect(await (await job.delay("x".repeat(size))).result()).toBe(size);
  }
  const { id: lease } = await store.grant(60_000);
  await store.commit([
    { guards: [keyAbsent("task/a")], writes: [put("task/a", Buffer.from("1"))] },
    { guards: [], writes: [put("worker/a", Buffer.from("1"), lease)] },
  ]);
  expect(await others()).toEqual([]);

  await store.commit([{ guards: [], writes: [del("task/a")] }, PADDING]);
  expect(await others()).toEqual([{ key: "task/a" }]);
});

test("the block and the functions write the same log", async () => {
  const [small, large] = [Buffer.from("1"), Buffer.alloc(LARGE_BYTES)];
  const commits: Part[] = [
    { guards: [], writes: [put("b", small), del("never"), put("a", Buffer.alloc(0))] },
    { guards: [keyPresent("a")], writes: [put("c", large), put("a", small), del("b")] },
    { guards: [keyPresent("c")], writes: [put("a", small), put("b", small)] },
    { guards: [keyAbsent("c")], writes: [del("a")] },
    { guards: [], writes: [del("never")] },
    { guards: [], writes: [del("a"), put("c", small)] },
  ];
  const logOf = async (added: Part[]) => {
    const { url, s } = await install();
    await using store = await openStore(url, { tend: false });
    const first = await putText(store, "first");
    for (const part of commits) await store.commit([part, ...added]);
    const addedBytes = added.flatMap(({ writes }) => writes.map(({ key }) => key)).join("").length;
    const shown = (column: string) => `array(select row(key, value, created - ${first},
      modified - ${first}, version, lease)::text from unnest(${column})) as ${column}`;
    return server().sql(`select bytes - ${addedBytes} as bytes,
      ${shown("written")}, ${shown("replaced")}
      from ${s}.log where revision > ${first} order by revision`);
  };
  const log = await logOf([]);
  expect(log).toHaveLength(4);
  expect(log).toEqual(await logOf([PADDING]));
});

test.each([
  ["enable_seqscan", "on"],
  ["enable_bitmapscan", "on"],
  ["jit", "on"],
  ["plan_cache_mode", "auto"],
  ["lock_timeout", "0"],
])("in a session with %s = %s, the block pins it, and only for itself", async (name, value) => {
  const { url, s } = await install();
  const pairs = Object.keys(QUERY_SETTINGS).map((pin) => `'${pin}', current_setting('${pin}')`);
  const settings = `json_build_object(${pairs})`;
  await server().sql(`alter table ${s}.log add settings json default ${settings}`);
  await editRoutine(server(), `${s}.apply`, "\nbegin\n", "\nbegin raise 'left the block';\n");
  await using session = await connect(url);
  const own = { ...QUERY_SETTINGS, [name]: value };
  await session.query("select set_config(key, value, false) from json_each_text($1)", [own]);
  await session.query(`call ${s}.commit('{}', '{}', '{}', '{}', '{-2}', array[${s}.server()::bytea],
    '{0}', '{a}', '{1}', '{null}', null, null, null, null)`);
  const { rows } = await session.query(`select settings as during, ${settings} as after
    from ${s}.log order by revision desc limit 1`);
  expect(rows).toEqual([{ during: QUERY_SETTINGS, after: own }]);
});
