/** Which findings share a card of the overview, and in which order the cards come. */
import { expect, test } from "vitest";
import type { Concern } from "../../../src/client/index.ts";
import { type Card, cardsOf, sharedList, stillOpen } from "../../../web/cards.ts";

function concern(key: string, fields: Partial<Concern> = {}): Concern {
  return { key, level: "error", text: key, advice: undefined, link: undefined, ...fields };
}

const undo = (key: string, cause = "fetch failed") => concern(key, { code: "undo-failed", cause });
const keysOf = (cards: readonly Card[]) => cards.map(({ alike }) => alike.map(({ key }) => key));

test("cards: one kind and cause is one card, after the findings that explain others", () => {
  const release = concern("release", { level: "warning" });
  const effect = concern("effect", { level: "warning", causedBy: "release" });
  const findings = [concern("low", { severity: "low" }), undo("a"), undo("b", "locked"), undo("c")];
  expect(keysOf(cardsOf([...findings, effect, release]))).toEqual([
    ["release"],
    ["a", "c"],
    ["b"],
    ["low"],
  ]);
});

test("cards: a card keeps its id while findings join and leave, and no two share one", () => {
  const one = cardsOf([undo("a")]);
  const two = cardsOf([undo("b"), undo("a")], one);
  const last = cardsOf([undo("b")], two);
  expect([one, two, last].flat().map(({ id }) => id)).toEqual(["a", "a", "a"]);
  const split = cardsOf([undo("b"), undo("a", "locked")], two);
  expect(new Set(split.map(({ id }) => id)).size).toBe(2);
});

test("cards: an outage keeps its card when it spreads, or moves under its cause", () => {
  const unserved = (key: string) => concern(key, { code: "no-worker" });
  const before = cardsOf([unserved("mail"), concern("a", { code: "paused" })]);
  const after = [unserved("mail, bills"), concern("b", { code: "paused" })];
  expect(cardsOf(after, before).map(({ id }) => id)).toEqual(["mail", "b"]);
  const moved = { ...unserved("mail"), causedBy: "b" };
  expect(before.map((card) => stillOpen(card, [moved]))).toEqual([[moved], []]);
});

test("cards: the list of a card keeps the filters that its findings share", () => {
  const failed = (name: string) => concern(name, { list: { tab: "failed", name } });
  expect(sharedList([failed("mail"), failed("bill")])).toEqual({ tab: "failed" });
  expect(sharedList([concern("store")])).toBeUndefined();
});
