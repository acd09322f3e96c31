/**
 * Finds what belongs to a tag although the tag is not stored with it. A call by name lacks the tags
 * of the task's definition until a worker starts it, so the tag's index does not have the task. The
 * same goes for the schedules and requests of such callers.
 *
 * An app with the definition computes the tags from the input. Any other app can only say that it
 * does not know, unless the store shows that the definition has no tags.
 */

import type { Clock } from "../../base/time/clock.ts";
import { CANVAS, firstCallsIn } from "../../base/values/canvas-names.ts";
import { copyJson } from "../../base/values/json.ts";
import { type RequestRecord, tagsOfRequest } from "../../broker/requests/request-record.ts";
import { listAll } from "../../coordination/follower.ts";
import type { DefinitionRecord } from "../../schedule/schedule-record.ts";
import { PastStore } from "../../store/past-store.ts";
import { countIn } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import type { Coder } from "../../task/codec/coder.ts";
import { parseWith } from "../../task/define/input.ts";
import type { Registry } from "../../task/define/registry.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import { type FindPublished, publishedOnce } from "../../task/enqueue/published-definition.ts";
import { taskNameOfHook } from "../../task/keys/hook-names.ts";
import { tasksRange } from "../../task/keys/keyspace.ts";
import { LANES_RANGE, parseLaneKey } from "../../task/keys/lane-keys.ts";
import { isTaskName } from "../../task/keys/names.ts";
import type { CollectedIds } from "../../task/query/listing.ts";
import { idsFromIndex } from "../../task/query/orders.ts";
import {
  KEYS_PER_READ,
  type Listed,
  type Query,
  queryIndex,
  selectionOf,
} from "../../task/query/query.ts";
import { currentRevision } from "../../task/read/current-revision.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { readTask, type StoredTask } from "../../task/read/task-reader.ts";
import type { SpecRecord } from "../../task/records/records.ts";
import { tagsFollowInput, tagsOfDefinition } from "../../task/tags.ts";

const PAGE_SIZE = 1_000;

/** Whether the definition gives the tag to something that was stored without it. */
export type Belonging = "belongs" | "unrelated" | "unknown";

/** What an app knows of tasks. */
export interface KnownTasks {
  readonly registry: Registry;
  readonly coder: Coder;
  readonly clock: Clock;
}

/** A call that was stored without the tags of a definition. */
interface UntaggedCall {
  readonly name: string;
  /** As it is stored, so perhaps encoded. */
  readonly input?: unknown;
  /** It was made by name and without any tag, and no worker has seen it. */
  readonly isUnchecked: boolean;
}

/** The judgments of one erasure. */
export class UnrecordedTags {
  readonly #store: Store;
  readonly #known: KnownTasks;
  readonly #tag: string;
  readonly #findPublished: FindPublished;
  #workers: ReturnType<typeof readWorkers> | undefined;

  constructor(store: Store, known: KnownTasks, tag: string) {
    this.#store = store;
    this.#known = known;
    this.#tag = tag;
    this.#findPublished = publishedOnce(store);
  }

  /**
   * Yields the ids of the tasks that lack the tag but are not `unrelated`. With `sinceMs`, it never
   * scans: it reads the tasks that have changed since then, if the store's index can name them.
   */
  async *search(signal?: AbortSignal, sinceMs = 0): AsyncGenerator<[string, Belonging], void> {
    const { clock } = this.#known;
    const all = { store: this.#store, clock, ...selectionOf({}, clock.now()), sinceMs };
    const query: Query = { ...all, order: "id", limit: PAGE_SIZE, cursor: undefined };
    const collected = await this.#candidates(query);
    if (sinceMs > 0 && !collected) return;
    const pick = async (listed: Listed, store: Store) => {
      const task = listed.task ?? (await readTask(store, listed.id));
      const belonging = task ? await this.ofTask(task) : "unrelated";
      return belonging === "unrelated" ? undefined : { id: listed.id, belonging };
    };
    let cursor: string | undefined;
    do {
      signal?.throwIfAborted();
      const page = await queryIndex({ ...query, collected, cursor }, pick);
      for (const { id, belonging } of page.items) yield [id, belonging];
      cursor = page.cursor;
    } while (cursor !== undefined);
  }

  /** The tasks of the types that can have the tag; `undefined` if a scan must find them. */
  async #candidates(query: Query): Promise<CollectedIds | undefined> {
    // The names and their tasks must be of one revision.
    const store = new PastStore(this.#store, () => currentRevision(this.#store));
    const { entries } = await listAll(store, LANES_RANGE);
    const names: string[] = [];
    for (const name of new Set(entries.flatMap(({ key }) => parseLaneKey(key)?.name ?? []))) {
      if (await this.#canHaveTag(taskNameOfHook(name) ?? name)) names.push(name);
    }
    const found = await idsFromIndex({ ...query, store, names, limit: Infinity });
    if (!found || found.ids.length <= PAGE_SIZE || query.sinceMs > 0) return found;
    // A scan is cheaper than reading a large share of the tasks one by one.
    const keys = await countIn(this.#store, tasksRange(""));
    return KEYS_PER_READ * found.ids.length < keys ? found : undefined;
  }

  async #canHaveTag(name: string): Promise<boolean> {
    if (name === CANVAS || tagsFollowInput(this.#known.registry.find(name)?.tags)) return true;
    return (await this.#of({ name, isUnchecked: true })) !== "unrelated";
  }

  /** A task whose spec has the tag is `unrelated` here, because the index finds it. */
  async ofTask({ spec, state }: StoredTask): Promise<Belonging> {
    const { name, input, tags, byName } = spec;
    if (spec.definedTags || spec.chunk || tags?.includes(this.#tag)) return "unrelated";
    const failedName = taskNameOfHook(name);
    if (failedName !== undefined) {
      // A hook has the input and the tags of the failed task, but not where those came from.
      const belonging = await this.#ofInput(
        { name: failedName, input, isUnchecked: false },
        spec.hookOf,
      );
      return belonging === "unknown" && tags ? "unrelated" : belonging;
    }
    const hasStarted = Boolean(state?.attempt);
    if (hasStarted && !byName) return "unrelated";
    const isUnchecked = byName !== undefined && !tags && !hasStarted;
    return this.#ofInput({ name, input, isUnchecked }, spec);
  }

  /** A schedule that has the tag `belongs` to it too. */
  async ofSchedule(definition: DefinitionRecord): Promise<Belonging> {
    const { task: name, input, tags, byName } = definition;
    if (tags?.includes(this.#tag)) return "belongs";
    if (definition.definedTags) return "unrelated";
    return this.#of({ name, input, isUnchecked: byName !== undefined && !tags });
  }

  /** For a request that creates a task. One that has the tag `belongs` to it too. */
  async ofRequest(request: Partial<RequestRecord>): Promise<Belonging> {
    const { name, task, sql } = request;
    const tags = tagsOfRequest(request);
    if (tags?.includes(this.#tag)) return "belongs";
    const settings = task?.options?.settings;
    if (!isTaskName(name) || settings?.definedTags) return "unrelated";
    const isByName = !settings || settings.byName !== undefined;
    const call = { name, input: (sql ?? task)?.input, isUnchecked: isByName && !tags };
    return this.#ofInput(call, settings);
  }

  /** The tags function of a `collected` task takes each of its items. */
  async #ofInput(call: UntaggedCall, stored?: Pick<SpecRecord, "collected">): Promise<Belonging> {
    const hasTagsOfItems = stored?.collected && this.#known.registry.find(call.name)?.tags;
    if (!hasTagsOfItems) return this.#of(call);
    return this.#ofParts(call.input, (items) =>
      (items as unknown[]).map((input) => ({ name: call.name, input })),
    );
  }

  async #of({ name, input, isUnchecked }: UntaggedCall): Promise<Belonging> {
    if (name === CANVAS) return this.#ofParts(input, firstCallsIn);
    const definition = this.#known.registry.find(name);
    if (definition?.tags !== undefined) return this.#byDefinition(definition, input);
    const published = await this.#findPublished(name);
    if (published?.tags) return "unknown";
    if (definition || published || !isUnchecked) return "unrelated";
    // A worker publishes nothing for a type that has only the defaults.
    this.#workers ??= readWorkers(this.#store);
    const isServed = (await this.#workers).some(({ kinds }) => kinds.includes(name));
    return isServed ? "unrelated" : "unknown";
  }

  /** A canvas or list belongs to the tag if all its parts do. If some do, a person decides. */
  async #ofParts(
    stored: unknown,
    partsIn: (input: unknown) => Iterable<Omit<UntaggedCall, "isUnchecked">>,
  ): Promise<Belonging> {
    let decoded: unknown;
    try {
      decoded = await this.#known.coder.decode(stored);
    } catch {
      return "unknown";
    }
    const found = new Set<Belonging>();
    for (const call of partsIn(decoded)) {
      found.add(await this.#of({ ...call, isUnchecked: false }));
    }
    const [only = "unrelated"] = found;
    return found.size > 1 ? "unknown" : only;
  }

  async #byDefinition(definition: RegisteredTask, stored: unknown): Promise<Belonging> {
    try {
      const needsInput = tagsFollowInput(definition.tags);
      const input = needsInput ? await this.#inputFor(definition, stored) : undefined;
      const { tags } = tagsOfDefinition(definition, input) ?? {};
      return tags?.includes(this.#tag) ? "belongs" : "unrelated";
    } catch {
      // The key is missing, or the function has thrown. Without an input, there is nobody's data.
      return stored === undefined ? "unrelated" : "unknown";
    }
  }

  /** The input as the schema returns it. One that it refuses may still name a tenant. */
  async #inputFor({ input: schema, name }: RegisteredTask, stored: unknown): Promise<unknown> {
    const input = await this.#known.coder.decode(stored);
    return parseWith(schema, `input of ${name}`, copyJson(input)).catch(() => input);
  }
}
