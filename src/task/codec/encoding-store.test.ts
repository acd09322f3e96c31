import { AsyncLocalStorage } from "node:async_hooks";
import { expect, test, vi } from "vitest";
import { systemClock } from "../../base/time/clock.ts";
import { ENVELOPE_FIELD } from "../../base/values/envelope.ts";
import { encodeJson, fieldsIn } from "../../base/values/json.ts";
import { openMemoryStore } from "../../store/memory/index.ts";
import { del, type Part, put } from "../../store/part.ts";
import { taskKey } from "../keys/keyspace.ts";
import type { Codec } from "./codec.ts";
import { Coder } from "./coder.ts";
import { type EncodingOptions, encodingStore } from "./encoding-store.ts";

const reversed = (bytes: Uint8Array) => bytes.toReversed();
const keyOf = (id: string) => taskKey(id, "spec");
const specOf = (id: string) => put(keyOf(id), encodeJson({ name: id, input: [id], createdAt: 1 }));
const create = (...ids: string[]): Part => ({ guards: [], writes: ids.map(specOf) });
const remove = (id: string): Part => ({ guards: [], writes: [del(keyOf(id))] });
const describe = ({ writes }: Part) => writes.map(({ op, key }) => `${op} ${key}`).join();

function setup(encode: NonNullable<Codec["encode"]> = reversed, options: EncodingOptions = {}) {
  const below = openMemoryStore();
  const commit = vi.spyOn(below, "commit");
  const store = encodingStore(below, new Coder({ encode, decode: reversed }, systemClock), options);
  return { store, sent: () => commit.mock.calls.flatMap(([parts]) => parts) };
}

test.each([0, 1, 2, 3, 4, 5])(
  "commits that are %i microtasks apart keep their order",
  async (gap) => {
    const { store, sent } = setup();
    const parts = [
      create("a"),
      remove("a"),
      remove("other"),
      create("b"),
      create("a"),
      remove("b"),
    ];
    const commits = [];
    for (const part of parts) {
      commits.push(store.commit([part]));
      for (let left = gap; left > 0; left -= 1) await undefined;
    }
    await Promise.all(commits);
    expect(sent().map(describe)).toEqual(parts.map(describe));
  },
);

test("a slow codec holds up only the commits that name the same key", async () => {
  const answer = Promise.withResolvers<void>();
  const { store, sent } = setup((bytes, { name }) =>
    name === "slow" ? answer.promise.then(() => reversed(bytes)) : reversed(bytes),
  );
  const held = [store.commit([create("slow")]), store.commit([remove("slow")])];
  await store.commit([create("quick")]);
  answer.resolve();
  await Promise.all([...held, store.commit([remove("slow")])]);
  const expected = [create("quick"), create("slow"), remove("slow"), remove("slow")];
  expect(sent().map(describe)).toEqual(expected.map(describe));
});

test("the codec runs in the async context of each caller", async () => {
  const caller = new AsyncLocalStorage<string>();
  const seen: string[] = [];
  const { store } = setup((bytes, { name }) => {
    seen.push(`${name} for ${caller.getStore()}`);
    return bytes;
  });
  await Promise.all(["a", "b"].map((id) => caller.run(id, () => store.commit([create(id)]))));
  expect(seen).toEqual(["a for a", "b for b"]);
});

test("a part that is committed again, also concurrently, is sent as the same object", async () => {
  const { store, sent } = setup();
  const part = create("a");
  await Promise.all([store.commit([part]), store.commit([part])]);
  await store.commit([part]);
  expect(sent()).toHaveLength(3);
  expect(new Set(sent()).size).toBe(1);
  expect(sent()).not.toContain(part);
});

test("after the codec has failed for one value of a part, each value is encoded once", async () => {
  const encode = vi.fn(reversed).mockImplementationOnce(() => {
    throw new Error("The key service is down.");
  });
  const runtime = { clock: systemClock, random: { next: () => 0, hex: () => "" } };
  const { store } = setup(encode, { retry: { ms: 60_000, runtime } });
  await store.commit([create("a", "b")]);
  expect(encode).toHaveBeenCalledTimes(3);
  for (const name of ["a", "b"]) {
    const { input } = fieldsIn((await store.get(keyOf(name)))?.value);
    expect(input).toEqual({ [ENVELOPE_FIELD]: btoa(`]"${name}"[`), name });
  }
});
