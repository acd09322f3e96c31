import { copyJson } from "../../../base/json.ts";
import { untilAnswered } from "../../../coordination/until-answered.ts";
import { PageReader } from "../../../store/page-reader.ts";
import type { KeyRange } from "../../../store/range.ts";
import { readingSince } from "../../../store/read-since.ts";
import type { Revision } from "../../../store/store.ts";
import { StepFailedError, type StepResults } from "../../../task/define/steps.ts";
import { tasksRange } from "../../../task/keys/keyspace.ts";
import { readTasks } from "../../../task/read/read-tasks.ts";
import { joinTask, type StoredTask } from "../../../task/read/task-reader.ts";
import { currentState } from "../../../task/records/current.ts";
import type { Remembered } from "../../../task/step-record.ts";
import type { StepsHost, StepsWorld } from "../engine/host.ts";
import { failureOfChild } from "../kinds/child.ts";
import { type ChunkItem, failureIn, readItems } from "./chunk-items.ts";

/** The name of one task in a step with many. Names sort by index. */
export function nameOfOne(name: string, index: number): string {
  return `${name}.${String(index).padStart(5, "0")}`;
}

/** The index of a task in its step. */
export function indexInStep({ id }: Pick<StoredTask, "id">): number {
  return Number(id.slice(id.lastIndexOf(".") + 1));
}

/**
 * Reads the tasks of such a step in order, page by page, as of `since` or later, from index
 * `from` to below `to`. Retries while the store is unavailable.
 */
export async function* readMany(
  { store, world, giveUp, attempt }: StepsHost,
  name: string,
  since: Revision,
  from = 0,
  to?: number,
): AsyncGenerator<StoredTask, void> {
  const parent = attempt.id;
  const prefix = `${parent}/${name}.`;
  const reader = readingSince(new PageReader(store), since);
  const startOf = (index: number) => tasksRange(`${parent}/${nameOfOne(name, index)}`).start;
  const [start, end] = [startOf(from), to === undefined ? tasksRange(prefix).end : startOf(to)];
  for (let range: KeyRange | undefined = { start, end }; range; ) {
    const next: KeyRange = range;
    const { groups, revision, rest } = await untilAnswered(
      () => readTasks(reader, next),
      world,
      giveUp,
    );
    for (const { id, entries } of groups) {
      const isOne = /^\d{5}$/.test(id.slice(prefix.length));
      const task = isOne ? joinTask(entries, revision) : undefined;
      if (task?.spec.parent?.id === parent) yield task;
    }
    range = rest;
  }
}

/** The result of each input of an ended task: a single one, or those of a chunk. */
export function itemsOf(
  world: StepsWorld,
  task: StoredTask,
): Iterable<ChunkItem> | AsyncIterable<ChunkItem> {
  const { id, spec, state: record } = task;
  const state = currentState(spec, record);
  const inputs = spec.chunk && Array.isArray(spec.input) ? spec.input : [spec.input];
  if (state.state !== "succeeded") return inputs.map(() => ({ error: failureOfChild(id, state) }));
  if (spec.chunk) return readItems(world, task, state.result as readonly ChunkItem[]);
  return [state.result === undefined ? [] : [state.result]];
}

/** What a handler returned. Results of `ctx.map` that it returned as they are become a list. */
export async function readOut(returned: unknown): Promise<unknown> {
  return returned instanceof MapResults ? await returned.toArray() : returned;
}

/** The results of a step with many tasks, read on demand. */
export class MapResults implements StepResults<unknown> {
  readonly count: number;
  readonly failed: number;
  readonly #with: StepsWorld;
  readonly #read: () => AsyncGenerator<StoredTask, void>;

  constructor(host: StepsHost, key: string, { record, revision }: Remembered) {
    this.count = record.inputs ?? 0;
    this.failed = record.failed ?? 0;
    this.#with = host;
    this.#read = () => readMany(host, key, revision);
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<unknown, void> {
    for await (const task of this.#read()) {
      for await (const item of itemsOf(this.#with, task)) {
        if (!("error" in item)) yield copyJson(item[0]);
      }
    }
  }

  async toArray(): Promise<unknown[]> {
    const results: unknown[] = [];
    for await (const result of this) results.push(result);
    return results;
  }

  async *failures(): AsyncGenerator<StepFailedError, void> {
    for await (const task of this.#read()) {
      const step = task.id.slice(task.id.lastIndexOf("/") + 1);
      const { chunk, input } = task.spec;
      const isList = chunk && Array.isArray(input) && input.length > 1;
      let index = 0;
      for await (const item of itemsOf(this.#with, task)) {
        const error = failureIn(item);
        const which = isList ? `${step}[${index}]` : step;
        if (error) yield new StepFailedError(which, error, task.id);
        index += 1;
      }
    }
  }
}
