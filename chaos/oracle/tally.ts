/** Counts the contents of a run's history, so that the report shows how much was checked. */

import { parseTaskKey } from "../../src/task/keys/keyspace.ts";
import { parsePermitKey } from "../../src/task/keys/limit-keys.ts";
import { decodeSpec, decodeState } from "../../src/task/records/decode.ts";
import { isFinal } from "../../src/task/records/state.ts";
import { decodeStep } from "../../src/task/steps/step-record.ts";
import type { Recorded } from "../recorder.ts";

/** Numbers of events in a history. */
export interface Tally {
  revisions: number;
  events: number;
  created: number;
  /** Tasks created by schedules. */
  ticks: number;
  /** Changes of a state. */
  steps: number;
  takes: number;
  ends: number;
  succeeded: number;
  rescued: number;
  /** Delayed tasks that became ready. */
  promoted: number;
  /** Progress reports and pieces of log. */
  reports: number;
  /** Unique keys that were taken. */
  claims: number;
  /** Tasks that are steps of others. */
  children: number;
  /** Steps with a recorded end. */
  remembered: number;
  /** Times that a task went to sleep between two steps. */
  sleeps: number;
  /** Permits that were granted. */
  permits: number;
  /** Times that a task started to wait for an agent. */
  absences: number;
  /** Times that a method announced the end of its agent. */
  endings: number;
}

/** Counts everything in a history. */
export function tallyOf(history: readonly Recorded[]): Tally {
  const tally: Tally = {
    ...{ revisions: history.length, events: 0, created: 0, ticks: 0, steps: 0, takes: 0, ends: 0 },
    ...{ succeeded: 0, rescued: 0, promoted: 0, reports: 0, claims: 0 },
    ...{ children: 0, remembered: 0, sleeps: 0, permits: 0, absences: 0, endings: 0 },
  };
  const lost = new Map<string, number>();
  for (const { events } of history) {
    tally.events += events.length;
    const dueGone = events.some(({ type, key }) => type === "delete" && key.startsWith("due/"));
    for (const event of events) {
      if (event.type === "delete") continue;
      const { key, entry } = event;
      if (key.startsWith("unique/")) tally.claims += 1;
      if (parsePermitKey(key)) tally.permits += 1;
      if (key.startsWith("log/")) tally.reports += 1;
      if (key.startsWith("restart/")) tally.endings += 1;
      if (key.startsWith("step/") && decodeStep(entry.value).done === 1) tally.remembered += 1;
      const parsed = parseTaskKey(key);
      if (parsed?.part === "progress") tally.reports += 1;
      if (parsed?.part === "spec" && entry.version === 1) {
        tally.created += 1;
        const { schedule, parent } = decodeSpec(entry.value);
        if (schedule) tally.ticks += 1;
        if (parent) tally.children += 1;
      }
      if (parsed?.part !== "state") continue;
      const state = decodeState(entry.value);
      tally.steps += 1;
      if (state.state === "running") tally.takes += 1;
      if (state.state === "succeeded") tally.succeeded += 1;
      if (state.state === "pending" && dueGone) tally.promoted += 1;
      if (state.asleep) tally.sleeps += 1;
      if (state.state === "scheduled" && state.calls) tally.absences += 1;
      if (isFinal(state.state)) tally.ends += 1;
      if ((state.lost ?? 0) > (lost.get(parsed.id) ?? 0)) tally.rescued += 1;
      lost.set(parsed.id, state.lost ?? 0);
    }
  }
  return tally;
}
