import assert from "node:assert/strict";
import { test } from "vitest";
import type { Evidence } from "../../../chaos/oracle/evidence.ts";
import { judge } from "../../../chaos/oracle/judge.ts";
import { storyOf } from "../../../chaos/oracle/story.ts";
import { Recorder } from "../../../chaos/recorder.ts";
import { verdictText } from "../../../chaos/verdict.ts";
import { Ledger } from "../../../sim/world/ledger.ts";
import { createApp } from "../../../src/app/app.ts";
import { defineTask } from "../../../src/task/define/task.ts";

const work = defineTask({ name: "work", run: (_input: { n: number }) => undefined });

/** The verdict on a store with one task, whose orderers were told that there are `told`. */
async function verdictOn(...told: readonly string[]): Promise<string> {
  await using app = await createApp({ store: "memory:", tasks: [work] });
  const recorder = new Recorder(app.store);
  await work.delay({ n: 1 }, { id: "first" });
  await recorder.caughtUp(5_000);
  await recorder.stop();
  const ledger = new Ledger();
  for (const [index, id] of told.entries()) {
    ledger.orders.push({ n: index + 1, sentAt: 0, answer: { kind: "created", id } });
  }
  const evidence: Evidence = {
    ...{ ledger, runs: [], ops: [], sessions: [], broken: [], otherwise: [], events: new Map() },
    ...{ keys: [], notes: [], told: 0, acts: told.length, actsCut: 0 },
  };
  const { history } = recorder;
  const verdict = judge({
    ...{
      history,
      evidence,
      findings: [],
      compared: 1,
      calls: 0,
      methods: [],
      cleaned: false,
      drainMs: 0,
      freeMs: 0,
      skewMs: 0,
    },
    timeOf: (wall) => wall,
  });
  const stories = new Map([["first", storyOf("first", history, 0)]]);
  const report = { verdict, faults: [], lives: 1, acts: told.length, leftOut: ["rain"], stories };
  return verdictText(report, { target: "a store", seed: 7 });
}

test("a verdict counts what was judged, and says what was left out", async () => {
  const text = await verdictOn("first");
  assert.match(text, /^ok {3}I1 {2}.*: 1 orders: 1 created, 0 lost or doubled$/m);
  assert.match(text, /^ok {3}I4 {2}fencing: 0 attempts, 0 stale writes refused, 0 accepted, /m);
  assert.match(text, /^left out: rain$/m);
  assert.match(text, /^Nothing is broken\.$/m);
});

test("a verdict names what is broken, and tells the last events about it", async () => {
  const text = await verdictOn("first", "second");
  assert.match(text, /^1 BROKEN I1 .*, 1 lost or doubled$/m);
  assert.match(text, /^ {2}I1, second: order 2 was created, and carried out 0 times$/m);
  assert.match(text, /^The last events about first:\n.* s {2}\d+ task\/first#spec \{"v":1,/m);
});
