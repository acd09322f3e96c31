/** The model and the comparison themselves, against cases that were worked out from the rules. */

import { expect, test } from "vitest";
import { compare } from "./compare.ts";
import type { Line } from "./interpret.ts";
import { type Fate, playModel } from "./play-model.ts";
import type { Leaf, Node, Part, Sending, Work } from "./program.ts";
import type { Key } from "./record.ts";

const step = (id: string, ms: number, more: Partial<Work> = {}, options = {}): Leaf => ({
  id,
  name: id,
  kind: "step",
  work: { id, ms, ...more },
  options,
});
const sleep = (id: string, ms: number): Leaf => ({ id, name: id, kind: "sleep", ms });
const wait = (id: string, timeout = 900): Leaf => ({
  id,
  name: id,
  kind: "wait",
  signal: "yes",
  timeout,
});
const sequence = (...nodes: Node[]): Node => ({ id: "n1", kind: "sequence", nodes });
const branches = (...nodes: Node[]): Node => ({ id: "n2", kind: "branches", nodes });
const yes = (at: number, value: string, id?: string): Sending => ({
  at,
  name: "yes",
  value,
  ...(id && { id }),
});
const broken = { fails: 9, heals: true } as const;

/** The lines of some kinds, as text. */
async function play(body: Node, kinds: string, signals: Sending[] = [], fate: Fate = {}) {
  const { lines } = await playModel({ body, signals, timed: true }, fate);
  return lines
    .filter(({ what }) => kinds.includes(what))
    .map(({ at, id, what, detail }) => `${at} ${what === "outcome" ? detail : `${id} ${what}`}`);
}

test("model: a downtime changes when a wait ends, but not how (rule 3)", async () => {
  const fate = { downtime: { from: 50, until: 2_000 } };
  expect(await play(wait("s"), "outcome", [yes(899, "v")], fate)).toEqual(["2000 succeeded: v"]);
  expect(await play(wait("s"), "outcome", [yes(901, "v")], fate)).toEqual([
    "2000 succeeded: undefined",
  ]);
});

test("model: an id counts once, and a wait that has lost takes nothing (rule 4)", async () => {
  const twice = [yes(10, "first", "a"), yes(20, "same", "a"), yes(30, "other", "b")];
  expect(await play(sequence(wait("s1"), wait("s2")), "outcome", twice)).toEqual([
    "30 succeeded: other",
  ]);
  const parts = [{ bare: wait("s1") }, { bare: sleep("s2", 5) }];
  for (const kind of ["ctx.race", "Promise.race", "Promise.any"] as const) {
    const body = sequence({ id: "n", kind, parts }, wait("s3"));
    expect(await play(body, "outcome", [yes(10, "v")])).toEqual(["10 succeeded: v"]);
  }
});

test("model: a wait in a Promise.any continues if a step fails or a helper wins", async () => {
  const outcome = (other: Part) => {
    const any: Node = { id: "n", kind: "Promise.any", parts: [{ bare: wait("s1") }, other] };
    return play(sequence(any, wait("s3", 100)), "outcome", [yes(10, "v")]);
  };
  expect(await outcome({ bare: step("f", 5, broken) })).toEqual(["110 succeeded: undefined"]);
  expect(await outcome({ helper: sleep("s2", 5) })).toEqual(["105 succeeded: undefined"]);
});

test("model: a function has its own tries and timeout (rule 5)", async () => {
  const options = { retry: { attempts: 2, backoff: "constant", delay: 100 }, timeout: 30 };
  const parts = [
    { bare: step("f1", 50, {}, options) },
    { helper: sequence(sleep("s", 60), step("f2", 5)) },
  ];
  expect(await play({ id: "n", kind: "Promise.all", parts }, "start outcome")).toEqual([
    "0 f1 start",
    "60 f2 start",
    "130 f1 start",
    "160 failed: stopped",
  ]);
});

test("model: a loser stops, and its finally starts nothing (rules 6, 7)", async () => {
  const loser: Node = { id: "n", kind: "finally", body: step("f1", 90), handler: step("f2", 5) };
  const body = sequence(branches(loser, sleep("s1", 40)), sleep("s2", 100));
  expect(await play(body, "start abort finally outcome")).toEqual([
    "0 f1 start",
    "40 n finally",
    "40 f1 abort",
    "140 succeeded: undefined",
  ]);
});

test("model: after a cancel only a running function's result is delivered (rule 8)", async () => {
  const stubborn = step("f1", 100, { stubborn: true });
  const caught: Node = { id: "n", kind: "catch", body: step("f1", 100), handler: step("f2", 5) };
  const cancelled = (body: Node) => play(body, "start outcome", [], { cancelAt: 50 });
  expect(await cancelled(stubborn)).toEqual(["0 f1 start", "100 succeeded: f1"]);
  expect(await cancelled(sequence(stubborn, step("f2", 5)))).toEqual([
    "0 f1 start",
    "100 cancelled",
  ]);
  expect(await cancelled(caught)).toEqual(["0 f1 start", "50 cancelled"]);
});

test("model: a manual retry keeps a failure that was handled (rule 10)", async () => {
  const retried = (handler: Node) => {
    const pay: Node = { id: "n", kind: "catch", body: step("card", 10, broken), handler };
    return play(sequence(pay, step("ship", 10, broken)), "start", [], { retryAt: 500 });
  };
  expect((await retried(step("wallet", 10))).slice(3)).toEqual(["500 ship start"]);
  expect((await retried({ id: "n3", kind: "value" })).slice(2)).toEqual([
    "500 card start",
    "510 ship start",
  ]);
});

test("model: a failure is handled even if a race passes it on as a cause (rule 10)", async () => {
  const card = branches({ id: "n3", kind: "wrap", body: step("card", 10, broken) }, sleep("s", 90));
  const pay: Node = { id: "n", kind: "catch", body: card, handler: step("wallet", 10) };
  const starts = await play(sequence(pay, step("ship", 10, broken)), "start", [], { retryAt: 500 });
  expect(starts.slice(3)).toEqual(["500 ship start"]);
});

test("model: a retry reopens only a race that a failure has won (rule 6)", async () => {
  const reopened = branches(step("f1", 200, broken), sleep("s", 600));
  expect(await play(reopened, "outcome", [], { retryAt: 500 })).toEqual([
    "200 failed: boom f1",
    "600 succeeded: [s,undefined]",
  ]);
  const decided = sequence(branches(step("f1", 200), sleep("s", 50)), step("f2", 10, broken));
  expect(await play(decided, "start", [], { retryAt: 500 })).toEqual([
    "0 f1 start",
    "50 f2 start",
    "500 f2 start",
  ]);
});

test("model: after a retry, a child begins anew only if its input has changed", async () => {
  const body = sequence(step("f2", 10), step("f3", 10, broken));
  const child: Leaf = { id: "s", name: "s", kind: "child", body };
  const retried = async (first: Leaf) => {
    const before: Node = { id: "n", kind: "Promise.allSettled", parts: [{ bare: first }] };
    return (await play(sequence(before, child), "start", [], { retryAt: 500 })).slice(3);
  };
  expect(await retried(step("f1", 10))).toEqual(["500 f3 start"]);
  expect(await retried(step("f1", 10, broken))).toEqual([
    "500 f1 start",
    "510 f2 start",
    "520 f3 start",
  ]);
});

/** Follows a record, with entries as "time key". Returns the outcome or the violation. */
async function follow(body: Node, ...entries: string[]) {
  const record = ["0 taken ", ...entries].map((entry, order) => {
    const [, at, key] = /^(\d+) (.*)$/.exec(entry) as string[];
    return { at: Number(at), key: key as Key, order };
  });
  const { lines, violations } = await playModel({ body, signals: [], timed: true }, {}, { record });
  return violations[0] ?? lines.find(({ what }) => what === "outcome")?.detail;
}

const firstOf = (...leaves: Leaf[]): Node => ({
  id: "n",
  kind: "Promise.race",
  parts: leaves.map((bare) => ({ bare })),
});

test("model: of two sleeps either may be first, but only if they tie (rule 3)", async () => {
  const won = (ms: number) => {
    const parts = [sleep("s1", 250), sleep("s2", ms)];
    const all: Node = { id: "n", kind: "Promise.all", parts: parts.map((bare) => ({ bare })) };
    return follow(all, "255 deliver /s2", "255 deliver /s1", "255 ended ");
  };
  expect(await won(250)).toBe("succeeded: [undefined,undefined]");
  expect(await won(251)).toBe('at 255 ms: "deliver /s2" has come before its turn');
});

test("model: results are delivered as the store has accepted them (rule 3)", async () => {
  const won = (stored: string[], delivered: string[]) =>
    follow(
      firstOf(step("f1", 50), step("f2", 51)),
      ...["0 start f1", "0 start f2", "50 end f1", "51 end f2"],
      ...stored.map((id) => `52 stored /${id}`),
      ...delivered.map((id) => `52 deliver /${id}`),
      "52 ended ",
    );
  expect(await won(["f1", "f2"], ["f1"])).toBe("succeeded: f1");
  expect(await won(["f2", "f1"], ["f2"])).toBe("succeeded: f2");
  expect(await won(["f1", "f2"], ["f2"])).not.toMatch(/succeeded/);
});

test("model: it follows an engine that is a little late, and no other", async () => {
  const startedAt = (at: number) =>
    follow(
      sequence(sleep("s", 100), step("f", 50)),
      ...["100 deliver /s", `${at} start f`],
      ...["end f", "stored /f", "deliver /f", "ended "].map((key) => `${at + 50} ${key}`),
    );
  expect([await startedAt(100), await startedAt(140)]).toEqual(["succeeded: f", "succeeded: f"]);
  for (const at of [99, 141]) expect(await startedAt(at)).toBe('at 140 ms: "start f" is overdue');
});

test("model: the comparison finds what is missing, repeated, early or late", () => {
  const line: Line = { id: "f1", what: "start", detail: "", at: 100, round: 0, slack: 10 };
  const count = (...times: number[]) =>
    compare(
      [line],
      times.map((at) => ({ ...line, at })),
      { timed: true },
    ).length;
  expect([count(100), count(110)]).toEqual([0, 0]);
  expect([count(), count(100, 100), count(99), count(111)]).toEqual([1, 1, 1, 1]);
});

const undoable = (leaf: Leaf, more: Partial<Work> = {}): Leaf => ({
  ...leaf,
  undo: { work: { id: `undo-${leaf.id}`, ms: 100, ...more } },
});
const THROW: Node = { id: "n9", kind: "throw" };

test("model: what has succeeded is undone in reverse, despite a cancel (rule 11)", async () => {
  const steps = [step("f1", 50), step("f2", 50), step("f3", 900)].map((leaf) => undoable(leaf));
  const lines = await play(sequence(...steps), "start outcome", [], { cancelAt: 200 });
  expect(lines.slice(3)).toEqual(["200 undo-f2 start", "300 undo-f1 start", "400 cancelled"]);
  const failing = sequence(steps[0] as Leaf, THROW);
  expect(await play(failing, "outcome", [], { cancelAt: 120 })).toEqual(["150 failed: boom n9"]);
});

test("model: a race settles after the undos of its losers (rule 11)", async () => {
  const race = (more: Partial<Work>) =>
    branches(undoable(step("f1", 200, { stubborn: true }), more), sleep("s", 50));
  expect(await play(race({}), "start outcome")).toEqual([
    "0 f1 start",
    "200 undo-f1 start",
    "300 succeeded: [s,undefined]",
  ]);
  expect(await play(race(broken), "outcome")).toEqual(["300 failed: UNDO_FAILED"]);
});

test("model: a retry repeats undone steps, or only the undos that failed (rule 12)", async () => {
  const retried = async (more: Partial<Work>) => {
    const steps = [
      undoable(step("f1", 50)),
      undoable(step("f2", 50), more),
      step("f3", 50, broken),
    ];
    return (await play(sequence(...steps), "start outcome", [], { retryAt: 500 })).slice(5);
  };
  expect(await retried({})).toEqual([
    "350 failed: boom f3",
    "500 f1 start",
    "550 f2 start",
    "600 f3 start",
    "650 succeeded: f3",
  ]);
  expect(await retried(broken)).toEqual([
    "350 failed: UNDO_FAILED",
    "500 undo-f2 start",
    "600 failed: boom f3",
  ]);
});

test("model: a retry from a step keeps what had started before its end (rule 12)", async () => {
  const parts = [{ helper: sequence(step("f1", 50), step("f2", 20)) }, { bare: step("f3", 90) }];
  const body = sequence({ id: "n", kind: "Promise.all", parts }, step("f4", 10));
  const starts = await play(body, "start", [], { retryAt: 500, from: "f1" });
  expect(starts.slice(4)).toEqual(["500 f1 start", "550 f2 start", "570 f4 start"]);
});

test("model: since is false only where the old code had passed (rule 13)", async () => {
  const added: Node = { id: "n", kind: "since", body: step("check", 10) };
  const deployed = (from: number) =>
    play(sequence(sleep("s1", 100), added, sleep("s2", 500)), "start", [], {
      downtime: { from, until: 300 },
      deploys: true,
    });
  expect([await deployed(50), await deployed(150)]).toEqual([["300 check start"], []]);
});

test("model: each question gets one answer or an error, over all laps (rules 12, 14)", async () => {
  const answer: Node = { id: "n", kind: "answer", signal: "yes" };
  const body = sequence(wait("s1"), wait("s2"), answer, { ...answer, id: "n3", kind: "refuse" });
  const signals = [1, 2, 3, 4, 5].map((at) => ({ ...yes(at * 10, `v${at}`), ask: 900 }));
  const program = { body: sequence(sleep("s", 100), body), signals, timed: true, laps: 2 };
  const answers = (await playModel(program)).lines.filter(({ what }) => what === "answer");
  expect(answers.map(({ at, id, detail }) => `${id} ${at} ${detail}`).sort()).toEqual([
    "v1 100 SIGNAL_REFUSED",
    "v2 100 n.2 v2",
    "v3 200 TASK_ENDED",
    "v4 200 n.1 v4",
    "v5 200 TASK_ENDED",
  ]);
});

test("model: with undoIfUnsure, a step without a result is undone (rule 11)", async () => {
  const undo = { work: { id: "undo-f1", ms: 100 }, ifUnsure: true } as const;
  const lines = await play({ ...step("f1", 900), undo }, "start outcome", [], { cancelAt: 200 });
  expect(lines).toEqual(["0 f1 start", "200 undo-f1 start", "300 cancelled"]);
});

test("model: a child with undos that returns after the cancel undoes itself (rule 8)", async () => {
  const body = undoable(step("f1", 900, { stubborn: true }));
  const child = undoable({ id: "s2", name: "s2", kind: "child", body });
  const lines = await play(child, "start outcome", [], { cancelAt: 200 });
  expect(lines).toEqual(["0 f1 start", "900 undo-f1 start", "1000 cancelled"]);
});
