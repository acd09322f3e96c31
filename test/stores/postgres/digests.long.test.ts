import { expect, test } from "vitest";
import { createApp, defineEvent } from "../../../src/index.ts";
import { digest, note, range, storedLists } from "../../features/digests/support.ts";
import { KEY_A, KEY_B, withKeys } from "../../features/encryption/keys.ts";
import { newStoreIn, postgresForFile } from "../../support/postgres-harness.ts";
import { begin } from "./support.ts";

const server = postgresForFile();

test.each([{}, withKeys(KEY_A)])(
  "items of transactions are added once, in order %#",
  async (codec) => {
    const store = newStoreIn(server().url);
    const notify = digest({ tags: range(8).map(String), totalTimeout: "1h", expiresIn: "1h" });
    await using app = await createApp({ store, tasks: [notify], logger: false, ...codec });
    await notify.delay(note(0), { id: "0" });
    await using tx = await begin(store);
    await notify.delay(note(1), { tx, id: "1" });
    await tx.query("ROLLBACK; BEGIN");
    const repeat = await notify.delay(note(0), { tx, id: "0" });
    const notes = range(250).map((n) => note(n));
    await notify.delayMany(notes.slice(1, 120), ({ n }) => ({ tx, id: String(n) }));
    await notify.delay(note(119), { tx, id: "119" });
    const handles = await notify.delayMany(notes.slice(120, 249), { tx });
    expect(await storedLists(app)).toEqual([[0]]);
    await tx.query("COMMIT");
    await app.createWorker().start();
    expect(await repeat.result()).toEqual(range(100));
    expect(await handles[0]?.result()).toEqual(range(200).slice(100));
    await notify.delay(note(249));
    expect((await storedLists(app)).slice(2)).toEqual([range(250).slice(200)]);
  },
);

test("a direct call comes after the items of a transaction, without a worker", async () => {
  const store = newStoreIn(server().url);
  const notify = digest();
  await using app = await createApp({ store, tasks: [notify], logger: false });
  await using tx = await begin(store);
  await notify.delay(note(1), { tx });
  const commented = defineEvent("commented", (n: number, to) => to.start(notify, note(n)));
  for (const _ of range(2)) await commented.send(2, { tx, id: "2" });
  await tx.query("COMMIT");
  await notify.delay(note(3));
  expect(await storedLists(app)).toEqual([[1, 2, 3]]);
});

test("a refused item of a transaction, or one from SQL, becomes a failed task", async () => {
  const store = newStoreIn(server().url);
  const notify = digest();
  await using app = await createApp({ store, tasks: [notify], logger: false });
  await app.createWorker().start();
  await using web = await createApp({ store, logger: false });
  const list = await notify.delay(note(1));
  await using tx = await begin(store);
  await expect(web.tasks.enqueue("notify", note(2), { tx })).rejects.toThrow("only its definition");
  const foreign = await notify.delay(note(2), { tx, tags: ["other"] });
  const options = { debounce: { key: "ann", wait: "1s" } };
  const schema = new URL(store).searchParams.get("schema");
  const call = `select ${schema}.enqueue('notify', $1, $2) id`;
  const { rows } = await tx.query(call, [note(3), options]);
  await tx.query("COMMIT");
  const fromSql = app.tasks.handle(rows[0].id);
  await expect(foreign.result()).rejects.toThrow("has other tags");
  await expect(fromSql.result()).rejects.toThrow("only its definition");
  expect(await (await foreign.retry({ force: true })).result()).toEqual([2]);
  expect(await (await fromSql.retry({ force: true })).result()).toEqual([3]);
  expect((await list.state()).input).toEqual([note(1)]);
});

test("a process without the codec's key leaves a transaction's item to others", async () => {
  const store = newStoreIn(server().url);
  const [mine, theirs] = [digest(), digest()];
  await using app = await createApp({ store, tasks: [mine], logger: false, ...withKeys(KEY_A) });
  await using _ = await createApp({ store, tasks: [theirs], logger: false, ...withKeys(KEY_B) });
  await mine.delay(note(1));
  await using tx = await begin(store);
  await mine.delay(note(2), { tx });
  await tx.query("COMMIT");
  // This call first tries to carry out the request.
  await expect(theirs.delay(note(9))).rejects.toThrow("cannot decode");
  await mine.delay(note(3));
  expect(await storedLists(app)).toEqual([[1, 2, 3]]);
});
