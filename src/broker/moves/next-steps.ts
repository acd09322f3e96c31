/**
 * Lets the end of one step start the next steps of a workflow, without waking the workflow.
 *
 * A handler may pass unfinished steps as the input of another step. When the workflow falls asleep,
 * its state lists such steps in `asleep.next`: each has a spec that lacks only its input, and the
 * ids of the steps that it comes `after`. The part that ends the last of those creates the next
 * step, with their results as its input.
 *
 * If a step waits for several others, the end of each is guarded by the states of the rest as they
 * were read. So if two end at once, one of the commits is refused, and its next try sees the
 * other's result. Within one worker, a mutex orders them instead (`parents.ts`).
 */

import { isEnvelope } from "../../base/values/envelope.ts";
import { keyAbsent, keyUnchanged, type Part, put, type Write } from "../../store/part.ts";
import type { Entry } from "../../store/store.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import { stepKey } from "../../task/keys/step-keys.ts";
import { readOr } from "../../task/read/task-reader.ts";
import { decodeState } from "../../task/records/decode.ts";
import { firstWrites } from "../../task/records/index-entries.ts";
import type { Joined, NextStep } from "../../task/records/records.ts";
import type { StateRecord } from "../../task/records/state-record.ts";
import { formatOf, WITH_STEPS } from "../../task/records/task-format.ts";

/** Largest spec of a step that is created this way; for larger ones, the parent is woken. */
const INPUT_BYTES_MAX = 65_536;

/** The stored, undecoded state of a task, as it was read. */
export type StateEntry = Pick<Entry, "key" | "value" | "modRevision">;

/** A parent workflow, with the states that its next steps depend on. */
export interface Sleeper {
  readonly id: string;
  readonly state: StateRecord | undefined;
  /** The states of the other steps that the next ones wait for, by id. */
  readonly others?: ReadonlyMap<string, StateEntry | undefined>;
}

/** The parent's next steps that wait for the end of step `id`. */
export function stepsAfter({ state }: Sleeper, id: string): readonly NextStep[] {
  return state?.asleep?.next?.filter(({ after }) => after.includes(id)) ?? [];
}

/** Whether the part that ends step `id` creates any of the steps that wait for it. */
export function createsSteps({ writes }: Part, sleeper: Sleeper, id: string): boolean {
  const specs = blockingKeys(sleeper, id);
  return writes.some(({ key }) => specs.includes(key));
}

/** The steps that a next step waits for besides `id`. Their states must be read when `id` ends. */
export function othersOf(sleeper: Sleeper, id: string): string[] {
  const others: string[] = [];
  for (const { after } of sleeper.state?.asleep?.next ?? []) {
    if (after.length === 1 || !after.includes(id)) continue;
    for (const other of after) if (other !== id && !others.includes(other)) others.push(other);
  }
  return others;
}

/** The keys that must be absent for the steps after `id` to be created: their specs. */
export function blockingKeys(sleeper: Sleeper, id: string): string[] {
  return stepsAfter(sleeper, id).map(({ spec }) => taskKey(spec.id, "spec"));
}

/**
 * Returns the guards and writes that create the steps which can start once step `id` has succeeded
 * with the state `to`. Returns `undefined` if one of them cannot be created here, so that the
 * parent must be woken to create it.
 */
export function beginNext(
  id: string,
  to: StateRecord,
  sleeper: Sleeper,
): Pick<Part, "guards" | "writes"> | undefined {
  const { others } = sleeper;
  const guards = othersOf(sleeper, id).map((other) =>
    keyUnchanged(taskKey(other, "state"), others?.get(other)?.modRevision ?? 0),
  );
  const writes: Write[] = [];
  for (const { after, spec: draft, asked, ...joined } of stepsAfter(sleeper, id)) {
    const states = after.map((each) => (each === id ? to : decodedState(others?.get(each))));
    if (!states.every((state) => state?.state === "succeeded")) continue;
    const results = states.map((state) => state?.result);
    // An envelope is a value that is still encoded: this process lacks its codec key, which the
    // parent's worker may have.
    if (results.some(isEnvelope) || isEnvelope(draft.parentInputs)) return undefined;
    const input = inputFrom(results, joined);
    const spec = { ...draft, ...(input !== undefined && { input }), createdAt: to.at };
    const bytes = formatOf(spec).encode(spec);
    if (bytes.byteLength > INPUT_BYTES_MAX) return undefined;
    const key = taskKey(spec.id, "spec");
    // The parent's history also needs a record of the step. A step's id is `{parent}/{name}`. The
    // record names the task type (`of`) only if that differs from the step's name, and has
    // `fence: 0` because no attempt of the parent writes it.
    const name = spec.id.slice(sleeper.id.length + 1);
    const typeField = spec.name === name ? undefined : { of: spec.name };
    const stepRecord = { kind: "task", at: to.at, fence: 0, late: 0, ...asked, ...typeField };
    guards.push(keyAbsent(key));
    writes.push(put(key, bytes), ...firstWrites(spec, bytes));
    writes.push(put(stepKey(sleeper.id, name), WITH_STEPS.encode(stepRecord)));
  }
  return { guards, writes };
}

/** Builds an input from results: an object with these `names`, a `list`, or the single result. */
export function inputFrom(results: readonly unknown[], { names, list }: Joined): unknown {
  if (names) return Object.fromEntries(names.map((name, at) => [name, results[at]]));
  return list ? results : results[0];
}

/** Decodes a state; `undefined` if it is missing or damaged. */
export function decodedState(entry: StateEntry | undefined): StateRecord | undefined {
  return entry && readOr(entry, decodeState);
}
