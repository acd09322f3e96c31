import { expect, test } from "vitest";
import { commitWith, type Extras, type ExtrasOutcome } from "../../../src/store/extras.ts";
import { PART_OPS_MAX } from "../../../src/store/limits.ts";
import { keyAbsent, type Part, put } from "../../../src/store/part.ts";
import { createResolvingStore } from "../../../src/store/resolving-store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld } from "../../support/world.ts";

const VALUE = Buffer.from("{}");
const [OWN, BAR, NOTE] = ["task/own#spec", "task/bar#spec", "task/note#spec"];
const PART: Part = {
  guards: [keyAbsent(OWN)],
  writes: [put(OWN, VALUE)],
  otherwise: [OWN],
  witness: OWN,
};
const BARRING: Part = { guards: [], writes: [put(BAR, VALUE)] };

function noting(answer?: "drop") {
  const outcomes: ExtrasOutcome[] = [];
  const settle: Extras["settle"] = (outcome) => {
    outcomes.push(outcome);
    return answer;
  };
  return { outcomes, extras: { guards: [keyAbsent(BAR)], writes: [put(NOTE, VALUE)], settle } };
}

test("extras: their guard refuses the part, whose caller gets only its own reads", async () => {
  await using world = createWorld();
  const { extras, outcomes } = noting();
  await world.store.commit([BARRING]);
  const [result] = await commitWith(world.store, [PART], undefined, extras);
  expect([result?.applied, result?.reads]).toEqual([false, [undefined]]);
  expect(outcomes).toMatchObject([{ applied: false, found: [{ key: BAR }] }]);
});

test("extras: dropping one keeps the others", async () => {
  await using world = createWorld();
  const kept = { guards: [], writes: [put("task/kept#spec", VALUE)], settle: () => undefined };
  await world.store.commit([BARRING]);
  await commitWith(world.store, [PART], kept, noting("drop").extras);
  const exists = (key: string) => world.storage.get(key) !== undefined;
  expect([OWN, "task/kept#spec", NOTE].map(exists)).toEqual([true, true, false]);
});

test("extras: a full part keeps their guards, and leaves their writes to the caller", async () => {
  await using world = createWorld();
  const writes = Array.from({ length: PART_OPS_MAX }, (_, n) => put(`task/${n}#spec`, VALUE));
  const { extras, outcomes } = noting();
  const commit = () => commitWith(world.store, [{ guards: [], writes }], extras);
  await commit();
  await world.store.commit([BARRING]);
  await commit();
  expect(outcomes).toMatchObject([{ applied: true, didFit: false }, { applied: false }]);
  expect(world.storage.get(NOTE)).toBeUndefined();
});

test("extras: they count as applied with a part whose answer was lost", async () => {
  await using world = createWorld();
  const store = new TroubledStore(world.storage.open());
  const error = new StoreUnavailableError("The answer was lost.", "unknown");
  const troubles = [{ at: "after", error } as const];
  store.trouble = () => troubles.pop();
  const { extras, outcomes } = noting();
  const results = commitWith(createResolvingStore(store, world), [PART], extras);
  expect(await world.drive(results)).toMatchObject([{ applied: true, resent: true }]);
  expect(outcomes).toMatchObject([{ applied: true, didFit: true }]);
});
