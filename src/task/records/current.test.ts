import { expect, test } from "vitest";
import {
  hasBegun,
  hasCountedAttempt,
  looksUnderWay,
  mayHaveCalls,
  UNDO,
  waitOf,
  waitsForFirstStart,
} from "./current.ts";
import type { SpecRecord } from "./records.ts";
import type { StateRecord } from "./state-record.ts";

const SPEC: SpecRecord = { id: "a", name: "a", queue: "default", priority: 5, createdAt: 0 };

const stateWith = (fields: object) =>
  ({ state: "pending", attempt: 0, at: 1, ...fields }) as StateRecord;

test.each([
  ["is new", {}, ["unstarted"]],
  ["was given back", { takenAt: 1 }, []],
  ["no agent accepted", { takenAt: 1, refused: 2 }, ["unstarted"]],
  ["lost its worker", { takenAt: 1, attempt: 1, lost: 1 }, ["begun", "thisRun", "calls"]],
  ["was snoozed", { takenAt: 1, snoozed: 1 }, ["begun", "shown"]],
  ["was retried by hand", { attempt: 1, spent: 1, generation: 2 }, ["unstarted", "begun", "calls"]],
  ["must undo its steps", { steps: 1, undo: UNDO.running }, ["begun", "shown"]],
])("has it begun: a pending task that %s", (_, fields, expected) => {
  const state = stateWith(fields);
  const answers = Object.entries({
    unstarted: waitsForFirstStart(state),
    begun: hasBegun(state),
    thisRun: hasCountedAttempt(state),
    shown: looksUnderWay(SPEC, state),
    calls: mayHaveCalls(state),
  });
  expect(answers.filter(([, isSo]) => isSo).map(([name]) => name)).toEqual(expected);
});

test.each([
  ["worker", {}],
  ["time", { state: "scheduled", dueAt: 2 }],
  ["steps", { state: "scheduled", dueAt: 2, asleep: { on: [] } }],
  ["agent", { state: "scheduled", dueAt: 2, calls: "node-1" }],
  ["tasks", { state: "scheduled", dueAt: 2, deferred: {} }],
  [undefined, { state: "running" }],
  [undefined, { state: "failed" }],
])("what it waits for: %s", (expected, fields) => {
  expect(waitOf(stateWith(fields))).toBe(expected);
});
