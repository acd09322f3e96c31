/**
 * Compares the calls of agents' methods with the history: no method may start after the end of its
 * task, and one that has announced the end of its agent must not be called again.
 */
import type { Finding } from "../../sim/oracle/finding.ts";
import { taskOfRestart } from "../../src/task/keys/call-keys.ts";
import { parseTaskKey } from "../../src/task/keys/keyspace.ts";
import { decodeState } from "../../src/task/records/decode.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { Call } from "../actors/calls.ts";
import type { Recorded } from "../recorder.ts";

/** A call that was under way when its task ended may start this much later. */
const UNDER_WAY_MS = 1_000;

/** An event in a task's life that matters to its methods. */
interface Fact {
  readonly what: "ended" | "promised" | "withdrawn";
  readonly revision: number;
  /** Monotonic time. */
  readonly at: number;
}

/** Returns the calls of methods that contradict the history. */
export function checkMethods(methods: readonly Call[], history: readonly Recorded[]): Finding[] {
  const facts = factsIn(history);
  return methods.flatMap(({ id, fence, process, startedAt }) => {
    const known = facts.get(id) ?? [];
    const find = (invariant: "A2" | "A3", what: string): Finding[] => [
      { invariant, revision: fence, subject: id, what: `${process} began a method ${what}` },
    ];
    const before = known.findLast(({ revision }) => revision < fence);
    if (before?.what === "promised")
      return find("A3", `that ended its agent at ${before.revision}`);
    const end = known.find(({ what, revision }) => what === "ended" && revision > fence);
    const lateMs = Math.round(startedAt - (end?.at ?? Number.POSITIVE_INFINITY));
    if (!end || lateMs <= UNDER_WAY_MS) return [];
    return find("A2", `${lateMs} ms after its task's end at ${end.revision}`);
  });
}

function factsIn(history: readonly Recorded[]): ReadonlyMap<string, readonly Fact[]> {
  const facts = new Map<string, Fact[]>();
  for (const { revision, events, at } of history) {
    for (const { key, type, ...event } of events) {
      const note = (id: string, what: Fact["what"]) =>
        facts.set(id, [...(facts.get(id) ?? []), { what, revision, at }]);
      if (key.startsWith("restart/")) {
        note(taskOfRestart(key), type === "put" ? "promised" : "withdrawn");
        continue;
      }
      const parsed = parseTaskKey(key);
      if (parsed?.part !== "state") continue;
      const state = "entry" in event ? decodeState(event.entry.value).state : undefined;
      if (state === undefined || isFinal(state)) note(parsed.id, "ended");
    }
  }
  return facts;
}
