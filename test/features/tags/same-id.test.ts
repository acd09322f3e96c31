/** Two calls with one id, whose tags come from the calls and not from the definition. */
import { describe, expect, test } from "vitest";
import { again, type DelayOptions, defineSignal, defineTask } from "../../../src/index.ts";
import { createWorld } from "../../support/world.ts";
import { KEY_A, withKeys } from "../encryption/keys.ts";

const go = defineSignal<number>("go");
const defineRender = (options: { readonly tags?: string[] } = {}) =>
  defineTask({ name: "render", run: (input: object) => input, ...options });

type Render = ReturnType<typeof defineRender>;
type Call = readonly [input: object, tags: string[]];
type Send = (render: Render, first: Call, second: Call) => Promise<unknown>;

const delay = (render: Render, [input, tags]: Call, more: DelayOptions = {}) =>
  render.delay(input, { id: "invoice-1", tags, ...more });

function delayMany(render: Render, calls: readonly Call[]) {
  const inputs = calls.map(([input]) => input);
  const tags = calls.map(([, each]) => each);
  return render.delayMany(inputs, () => ({ id: "invoice-1", tags: tags.shift() ?? [] }));
}

const SENDS: Readonly<Record<string, Send>> = {
  delay: (render, first, second) => delay(render, first).then(() => delay(render, second)),
  "a delay with a key": (render, first, second) =>
    delay(render, first).then(() => delay(render, second, { unique: "k" })),
  delayMany: (render, first, second) =>
    delay(render, first).then(() => delayMany(render, [second])),
  "one batch": (render, first, second) => delayMany(render, [first, second]),
  signalOrStart: (render, first, [input, tags]) =>
    delay(render, first).then(() => render.signalOrStart(input, go, 1, { id: "invoice-1", tags })),
};

const OF_ACME: Call = [{ of: "acme" }, ["acme", "eu"]];
const OF_GLOBEX: Call = [{ of: "globex" }, ["globex", "eu"]];
/** It differs from its stored form. */
const LOOSE = { at: new Date(0), note: undefined };

describe.each(Object.entries(SENDS))("tenants: a second %s with one id", (_, send) => {
  async function outcomeOf(first: Call, second: Call, app = {}, render = defineRender()) {
    await using world = createWorld();
    await world.app([render], app);
    return await world.drive(send(render, first, second)).then(
      () => "joined",
      (error) => error.cause?.code ?? error.code,
    );
  }

  test.each([
    ["plain", {}],
    ["encrypted", withKeys(KEY_A)],
  ])("is refused only if its %s input and its tags both differ", async (_, app) => {
    expect(await outcomeOf(OF_ACME, OF_GLOBEX, app)).toBe("TAG_MISMATCH");
    expect(await outcomeOf([LOOSE, ["webhook"]], [{ ...LOOSE }, ["redirect"]], app)).toBe("joined");
    expect(await outcomeOf(OF_ACME, [{ of: 2 }, ["acme"]], app)).toBe("joined");
    expect(await outcomeOf(OF_ACME, [{ of: 2 }, ["acme", "eu", "again"]], app)).toBe("joined");
  });

  test("joins if the definition has tags, which agree", async () => {
    const render = defineRender({ tags: ["billing"] });
    expect(await outcomeOf(OF_ACME, OF_GLOBEX, {}, render)).toBe("joined");
  });
});

test("tenants: a key still joins with another input and other tags", async () => {
  await using world = createWorld();
  const render = defineRender();
  await world.app([render]);
  const call = ([input, tags]: Call) => render.delay(input, { unique: "k", tags });
  const { id } = await call(OF_ACME);
  expect((await call(OF_GLOBEX)).id).toBe(id);
});

test("tenants: a repeated call joins a loop, whose input has changed since", async () => {
  await using world = createWorld();
  const poll = defineTask({
    name: "poll",
    run: (round: number) => (round === 1 ? again(2) : "done"),
  });
  const app = await world.app([poll]);
  await world.drive(app.createWorker().start());
  await world.drive((await poll.delay(1, { id: "poll", tags: ["host:a"] })).result());
  expect((await poll.delay(1, { id: "poll", tags: ["host:b"] })).created).toBe(false);
});

test("tenants: a list with a refused id does not advise to resume", async () => {
  await using world = createWorld();
  const render = defineRender();
  await world.app([render]);
  await delay(render, OF_ACME);
  const ids = ["invoice-2", "invoice-1"];
  const error = await render
    .delayMany([{}, {}], () => ({ id: ids.shift() ?? "", tags: ["globex"] }))
    .catch((thrown) => thrown);
  expect(error).toMatchObject({ code: "ENQUEUE_PARTIAL", missing: [{ id: "invoice-1" }] });
  expect(error.message).toMatch(/^1 of 2 tasks were accepted; correct the call that was refused/);
});
