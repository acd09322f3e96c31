/**
 * Reads the results of a `ctx.map`. They are not copied into the workflow's history: the handler
 * gets a `MapResults`, which reads them from the map's child tasks as it iterates.
 *
 * The children of the map "row" have the ids `{workflow id}/row.00000`, `…/row.00001` and so on, so
 * a range read returns them in order. With the option `chunk`, a child has several inputs. The
 * outcome of one input is an "item": `[value]`, `[]` for no value, or `{ error }`.
 */

import { copyJson } from "../../../base/values/json.ts";
import { untilAnswered } from "../../../coordination/until-answered.ts";
import { PageReader } from "../../../store/page-reader.ts";
import type { KeyRange } from "../../../store/range.ts";
import { StepFailedError, type StepResults } from "../../../task/define/steps.ts";
import { tasksRange } from "../../../task/keys/keyspace.ts";
import { readTasks } from "../../../task/read/read-tasks.ts";
import { joinTask, type StoredTask } from "../../../task/read/task-reader.ts";
import { currentState } from "../../../task/records/current.ts";
import { atFirstEnd } from "../../../task/steps/first-end.ts";
import type { StoredStep } from "../../../task/steps/step-record.ts";
import type { StepsDeps, StepsHost } from "../engine/host.ts";
import type { Engine } from "../engine/step.ts";
import { failureOfChild } from "../kinds/child.ts";
import { type ChunkItem, failureIn, readItems } from "./chunk-items.ts";

/** The name of the task at `index` in a map. Names sort by index. */
export function nameOfOne(name: string, index: number): string {
  return `${name}.${String(index).padStart(5, "0")}`;
}

/** The name of an input of a map's task: `row.00012[3]`, or `row.00012` for its only one. */
export function nameOfInput({ id, spec: { chunk, input } }: StoredTask, index: number): string {
  const name = id.slice(id.lastIndexOf("/") + 1);
  return chunk && Array.isArray(input) && input.length > 1 ? `${name}[${index}]` : name;
}

/** The index of a task in its step. */
export function indexInStep({ id }: Pick<StoredTask, "id">): number {
  return Number(id.slice(id.lastIndexOf(".") + 1));
}

/** Reads a map's tasks with indexes in [`from`, `to`), in order, with retries. */
export async function* readMany(
  { store, runtime, giveUp, attempt }: StepsHost,
  name: string,
  from = 0,
  to?: number,
): AsyncGenerator<StoredTask, void> {
  const parent = attempt.id;
  const prefix = `${parent}/${name}.`;
  const reader = new PageReader(store);
  const startOf = (index: number) => tasksRange(`${parent}/${nameOfOne(name, index)}`).start;
  const [start, end] = [startOf(from), to === undefined ? tasksRange(prefix).end : startOf(to)];
  for (let range: KeyRange | undefined = { start, end }; range; ) {
    const next: KeyRange = range;
    const { groups, revision, rest } = await untilAnswered(
      () => readTasks(reader, next),
      runtime,
      giveUp,
    );
    for (const { id, entries } of groups) {
      // The range also has the children's own descendants, and steps with similar names.
      const isMapChild = /^\d{5}$/.test(id.slice(prefix.length));
      const task = isMapChild ? joinTask(entries, revision) : undefined;
      if (task?.spec.parent?.id === parent) yield task;
    }
    range = rest;
  }
}

/** The results of a finished task: one, or one per input if the task is a chunk. */
export function itemsOf(
  deps: StepsDeps,
  task: StoredTask,
): Iterable<ChunkItem> | AsyncIterable<ChunkItem> {
  const { id, spec, state: record } = task;
  const state = currentState(spec, record);
  const inputs = spec.chunk && Array.isArray(spec.input) ? spec.input : [spec.input];
  if (state.state !== "succeeded") return inputs.map(() => ({ error: failureOfChild(id, state) }));
  if (spec.chunk) return readItems(deps, task, state.result as readonly ChunkItem[]);
  return [state.result === undefined ? [] : [state.result]];
}

/** Converts a handler's return value to an array if it is the result of `ctx.map`. */
export async function readOut(returned: unknown): Promise<unknown> {
  return returned instanceof MapResults ? await returned.toArray() : returned;
}

/** The results of a map, read on demand. */
export class MapResults implements StepResults<unknown> {
  readonly count: number;
  readonly failed: number;
  readonly #deps: StepsDeps;
  /** Makes the engine wait during each read, which keeps replays deterministic. */
  readonly #reads: Engine["reads"];
  readonly #read: () => AsyncGenerator<StoredTask, void>;

  constructor({ host, reads }: Engine, key: string, { record }: StoredStep) {
    this.count = record.inputs ?? 0;
    this.failed = record.failed ?? 0;
    this.#deps = host;
    this.#reads = reads;
    this.#read = () => readMany(host, key);
  }

  [Symbol.asyncIterator](): AsyncGenerator<unknown, void> {
    return this.#reads.follow(this.#results());
  }

  failures(): AsyncGenerator<StepFailedError, void> {
    return this.#reads.follow(this.#failures());
  }

  async *#results(): AsyncGenerator<unknown, void> {
    for await (const task of this.#read()) {
      for await (const item of itemsOf(this.#deps, task)) {
        if (!("error" in item)) yield copyJson(item[0]);
      }
    }
  }

  async toArray(): Promise<unknown[]> {
    const results: unknown[] = [];
    for await (const result of this) results.push(result);
    return results;
  }

  async *#failures(): AsyncGenerator<StepFailedError, void> {
    for await (const current of this.#read()) {
      // If a child's undos were retried later, its first end still counts.
      const task = atFirstEnd(current) ?? current;
      let index = 0;
      for await (const item of itemsOf(this.#deps, task)) {
        const error = failureIn(item);
        if (error) yield new StepFailedError(nameOfInput(task, index), error, task.id);
        index += 1;
      }
    }
  }
}
