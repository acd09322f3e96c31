/** Two chat handlers on one store. */
import { expect, test } from "vitest";
import { createChatHandler, type UserMessage } from "../../../src/dashboard/index.ts";
import { prefixRange } from "../../../src/store/range.ts";
import { createWorld, type World } from "../../support/world.ts";

const user = (id: string, text = id) => ({ id, role: "user", parts: [{ type: "text", text }] });

async function serverOf(world: World, rows: UserMessage[]) {
  let isRenewing = true;
  const app = await world.app([], {
    decorate(store) {
      const keepAlive = store.keepAlive.bind(store);
      store.keepAlive = async (lease) => (isRenewing ? keepAlive(lease) : undefined);
      return store;
    },
  });
  const holds = new Map<string, () => Promise<void>>();
  const chats = createChatHandler(app, {
    secret: "a secret of at least 32 characters",
    allowEdits: true,
    authorize: () => "ada",
    async history() {
      const messages = [...rows];
      await holds.get("history")?.();
      return messages;
    },
    async start({ message, regenerate, options }) {
      await holds.get("start")?.();
      if (regenerate) rows.splice(rows.findIndex(({ id }) => id === message.id));
      rows.push(message);
      await app.tasks.enqueue("turn", null, options);
    },
  });
  const ask = (query: string, init?: RequestInit) =>
    chats.fetch(new Request(`http://localhost/chat?${query}`, init));
  const post = async (query: string, body: object) => {
    const headers = { "content-type": "application/json" };
    return (await ask(query, { method: "POST", headers, body: JSON.stringify(body) })).status;
  };
  return {
    version: async () => Object(await (await ask("chat=c&action=open")).json()).version,
    send: (id: string, chat = "c") => post(`chat=${chat}&action=send`, { message: user(id) }),
    edit: (text: string, regeneration: string) =>
      post("chat=c&action=edit", { message: user("A", text), regeneration, isEdited: true }),
    /** For the store, this is the death of the process. */
    stopRenewing() {
      isRenewing = false;
    },
    /** Holds a request in one of the application's functions. The result lets it finish. */
    async hold(name: "history" | "start", request: () => Promise<number>) {
      const [reached, released] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
      holds.set(name, () => {
        holds.clear();
        reached.resolve();
        return released.promise;
      });
      const status = request();
      await world.drive(reached.promise);
      return () => {
        released.resolve();
        return world.drive(status);
      };
    },
  };
}

async function setUp(world: World) {
  const rows: UserMessage[] = [];
  const [one, two] = [await serverOf(world, rows), await serverOf(world, rows)];
  await world.drive(one.send("A"));
  await world.clock.advance(1_000);
  const version = await world.drive(one.version());
  const texts = () => rows.map(({ parts }) => Object(parts[0]).text);
  const keys = async () => (await world.store.range(prefixRange("chat/"))).entries.length;
  return { one, two, version, texts, keys };
}

test.for(["edit", "send"])("an edit is refused behind another server's %s", async (first) => {
  await using world = createWorld();
  const { one, two, version, texts, keys } = await setUp(world);
  const request = () => (first === "edit" ? one.edit("X", version) : one.send("B"));
  const finish = await one.hold("start", request);
  const second = two.edit("Y", version);
  await world.until(async () => (await keys()) === 2);
  expect([await finish(), await world.drive(second)]).toEqual([200, 409]);
  expect([texts(), await keys()]).toEqual([first === "edit" ? ["X"] : ["A", "B"], 0]);
});

test("messages behind an edit are kept, in their order", async () => {
  await using world = createWorld();
  const { one, two, version, texts, keys } = await setUp(world);
  const finish = await one.hold("start", () => one.edit("X", version));
  const sends: Promise<number>[] = [];
  for (const id of ["B", "C", "D"]) {
    sends.push((id === "C" ? one : two).send(id));
    await world.until(async () => (await keys()) === sends.length + 1);
  }
  await finish();
  await world.drive(Promise.all(sends));
  expect(texts()).toEqual(["X", "B", "C", "D"]);
});

test("of edits that arrive at once, one counts", async () => {
  await using world = createWorld();
  const { one, two, version } = await setUp(world);
  const edits = [one, one, two, two].map((server, at) => server.edit(`X${at}`, version));
  expect((await world.drive(Promise.all(edits))).sort()).toEqual([200, 409, 409, 409]);
});

test("a request outlasts a dead holder, which deletes nothing if it comes back", async () => {
  await using world = createWorld();
  const { one, two, version, texts } = await setUp(world);
  const finish = await one.hold("history", () => one.edit("X", version));
  one.stopRenewing();
  expect(await world.drive(two.send("B"))).toBe(200);
  expect([await finish(), texts()]).toEqual([503, ["A", "B"]]);
});

test("a start that hangs blocks only its chat, and only for a minute", async () => {
  await using world = createWorld();
  const { one, two, keys } = await setUp(world);
  await one.hold("start", () => one.send("B"));
  expect(await world.drive(two.send("C", "other"))).toBe(200);
  expect([await world.drive(two.send("D")), await keys()]).toEqual([503, 1]);
  await world.clock.advance(45_000);
  expect([await world.drive(two.send("D")), await keys()]).toEqual([200, 0]);
});
