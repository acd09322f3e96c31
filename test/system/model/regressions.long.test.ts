/** Random programs on which the engine and the model once differed. */

import { expect, test } from "vitest";
import { check, checkProgram, type Mode } from "./check.ts";
import type { Node, Program } from "./program.ts";

const CASES: readonly (readonly [behavior: string, mode: Mode, seed: number])[] = [
  ["a sleep that is requested after a cancel does not start", "undo", 81000068],
  ["a cancelled loop tells no sender that it has started over", "undo", 82500068],
  ["the replay for an undo delivers no failure from after the cancel", "undo", 82500150],
  ["a race that is decided after a cancel lets no catch see the cancel", "undo", 82500596],
  ["an undo does not wait for a task whose failure a retry has kept", "undo", 82500198],
  ["the timeout of a reopened race goes before a later signal", "undo", 83300938],
  ["a retry after a success keeps the failed undo of a race", "undo", 83800524],
  ["a plan lists the losers of a race that a forgotten failure had won", "from", 84300588],
  ["a retry from a step forgets a collecting map that its race cancelled", "from", 91200736],
  ["a reopened race ends directly after the old event that wins it", "from", 101200741],
  ["a retry reopens a race that a failed Promise.any has won", "retry", 82401959],
  ["a retry from a step renews the open waits of its race", "from", 83200376],
  ["a function that has outlived its timeout dies with its worker", "undo", 82500415],
  ["known events go before a further try that was cut off", "rollback", 83100609],
  ["a race with nothing to undo need not move ctx.now()", "rollback", 82600680],
  ["an empty map need not move ctx.now()", "rollback", 83100186],
  ["a success in a chunk that runs again makes its map keep its inputs", "undo", 1728800133],
  ["a reopened race does not restart the loser of an earlier race", "from", 1729000305],
  ["an await without I/O does not change the answer of ctx.since", "deploy", 1729000439],
  ["ctx.since is false before an answer that its sender has got", "deploy", 1832001531],
  ["a failed input of a chunk wakes a ctx.all that waits for more", "retry", 1843000912],
  ["a child that is cancelled while no worker is free may not get its event", "stop", 1830000818],
  ["an empty map may overtake a sleep that is overdue", "rollback", 1830000185],
  ["a result after a cancel may die with its worker", "crash", 1832000437],
  ["a failure may not wait for tasks if its only undo may not have begun", "deploy", 1841000458],
  ["the end of a map that lost a race may show that a point was passed", "deploy", 1845000541],
  ["totalTimeout takes no try from the undo of a loser", "undo", 199],
  ["a try of a loser's undo that fails after a cancel counts", "undo", 3020],
  ["an answer after the end of the handler reaches no sender", "input", 3650600211],
  ["a worker does not skip the steps of a new run", "input", 3650600313],
  ["a retried child repeats its failed undo and ends as cancelled", "hurry", 3650700017],
  ["a kept result comes before the signal of a new wait", "from", 2065],
  ["a child may succeed before its worker has heard of its cancel", "undo", 3158],
  ["a child with undos that returns after the end of its parent undoes itself", "hurry", 2001],
  ["a sleeping workflow gets new code only when it wakes", "deploy", 1052],
  ["results that share a commit come in either order", "retry", 82],
  ["a wait of a reopened race keeps its deadline in a later attempt", "undo", 720001],
  ["a cancelled child that does I/O of its own returns", "long", 3650200032],
  ["a cancelled child that does I/O after a sleep returns", "long", 3650200263],
  ["a worker that stops does not settle a race whose loser has an undo", "undo", 3650200013],
  ["a loser's undo that fails after a cancel does not reject its race", "undo", 3650200324],
  ["a race whose undone losers are forgotten settles without an event", "from", 3650200239],
  ["an outer race shares the poll of an inner one for their loser", "input", 3650200053],
  ["the undos after a cancel share the poll of a race for its loser", "input", 3650200164],
  ["ctx.since is true after a reopened race that has another winner", "again", 3650200203],
  ["ctx.since is true again after a retry from an earlier step", "from", 3650300096],
  ["a cancel ends a run that waits for the old one", "again", 3650400078],
  ["a stopping worker sees a map fail that has inputs left", "stop", 3650500099],
  ["a race settles after a cancel if its last undo was running", "undo", 3650600268],
  ["a failed undo rejects its race also after a retry from a later step", "undo", 3650900308],
  ["a retry starts failed steps before a reopened race settles", "undo", 3650900220],
  ["a cancel may come before the end of a map that no code waits for", "cancel", 3650900020],
  ["a cancel may come before a race has seen its loser stop", "undo", 3650900206],
  ["the replay for an undo delivers a failure from before the cancel", "hurry", 3650900004],
  ["old undos of losers go before a signal for a new wait", "undo", 3661000234],
  ["another input discards signals before the first step is recorded", "input", 3661000216],
  ["the replay for an undo answers no signal", "ask", 3662000134],
  ["a step that is repeated beside its old try has a timeout of its own", "hurry", 3663000084],
  ["a retry follows the cancel of a round that was still deferred", "hurry", 3664000154],
  ["a step that a success has cut off is undone if it loses after a retry", "from", 3665000247],
  ["a reopened race tries the failed undo of its loser again", "undo", 3665000188],
  ["a killed worker receives no event", "crash", 3666000128],
  ["a retry starts an open step before the old undos of a race", "undo", 3667000164],
  ["a plan warns of a cancelled chunk that ran after an undone step", "hurry", 3667000083],
  ["a result that no code waits for need not move ctx.now()", "long", 3668000274],
  ["a wait takes no signal for a Promise.all that has failed", "awake", 3669000100],
  ["a kept race settles only after its undone winner has run again", "hurry", 3669000006],
  ["an inner race of a repeated loser keeps its deadlines", "hurry", 3669000019],
  ["an undo that has waited for its step starts after new events", "deploy", 3690000278],
  ["a cancel between an end and its retry does nothing", "hurry", 3690000090],
  ["a worker may leave a retry to one that is stopping", "stop", 3691000163],
  ["an outer race settles after a cancel if its last undo was running", "undo", 3691000126],
  ["the errors of a closed scope reach a ctx.all in any order", "awake", 3692000165],
  ["a cancelled child that returns undoes a step that ends later", "input", 3692000242],
  ["a success in a cancelled chunk makes its map keep its inputs", "retry", 3692000178],
  ["the undos wait for the Beat if the end of a map was not delivered", "deploy", 3693000093],
  ["a race settles when the last of two undos of its losers ends", "rollback", 3693000371],
  ["a needless undo of a loser stays an event after a success", "undo", 3694000251],
];

test.each(CASES)("model: %s", async (_behavior, mode, seed) => {
  const { kind, report } = await check(seed, mode);
  expect(kind, report()).toBe("same");
});

test("model: a step that a deploy adds before an unrecorded answer moves ctx.now()", async () => {
  const step = (id: string, ms: number): Node => ({
    id,
    kind: "step",
    name: id,
    work: { id, ms },
    options: {},
  });
  const nodes: Node[] = [
    { id: "s1", kind: "wait", name: "s1", signal: "yes" },
    { id: "n2", kind: "since", body: step("f3", 500) },
    { id: "n4", kind: "answer", signal: "yes" },
    step("f5", 5_000),
  ];
  const signals = [{ at: 100, name: "yes", value: "v6" }];
  const program: Program = { body: { id: "n0", kind: "sequence", nodes }, signals, timed: true };
  const setting = { awake: 0, downtime: { from: 1_000, until: 2_000 }, deploys: true } as const;
  const { kind, report } = await checkProgram("a plain signal", program, setting);
  expect(kind, report()).toBe("same");
  expect(report(true)).toContain("f3 start");
});
