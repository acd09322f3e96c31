/**
 * Warns if a workflow's input schema is not deterministic, as with a default that is random or the
 * current time. The stored input is validated anew for every replay, so such a schema gives each
 * replay another input.
 *
 * The check validates the stored input when the workflow first uses a step, and again when an
 * attempt ends. Time passes in between, so a default of the current time differs too. If the
 * results differ, the first differing field is reported, once per type of task.
 *
 * The object that the handler got is not compared, because the handler may change it. Only digests
 * are kept, and no attempt waits for the check.
 */
import { hash } from "node:crypto";
import { remember } from "../../base/collections/remember.ts";
import { publish } from "../../base/events/events.ts";
import { outside } from "../../base/events/outside.ts";
import { shortened } from "../../base/text/printable.ts";
import { copyJson } from "../../base/values/json.ts";
import { parseWith } from "../../task/define/input.ts";
import type { RegisteredTask } from "../../task/define/task.ts";
import type { SpecRecord } from "../../task/records/records.ts";

/** Outside of tests: most workflows of one type that are checked. */
const PER_TYPE_MAX = 5;
/** Most attempts of one workflow that are checked. */
const COMPARISONS_MAX = 3;
/** The most workflows that are remembered, and the most fields that are compared of each input. */
const SAMPLES_MAX = 1_000;
const FIELDS_MAX = 1_000;
/** The longest path of a field that the warning shows. */
const FIELD_LENGTH_MAX = 200;

/** The digests of a value's fields, by path. */
type Fields = ReadonlyMap<string, string>;

/** The first validation of one workflow's input. */
interface Sample {
  /** The digest of the stored input, which `again()`, an edit or a retry may replace. */
  readonly stored: string;
  readonly fields: Promise<Fields | undefined>;
  comparisons: number;
}

/** Checks the inputs of one worker's workflows. */
export class InputCheck {
  readonly #perTypeMax: number;
  readonly #countByType = new Map<string, number>();
  readonly #warnedTypes = new Set<string>();
  readonly #samples = new Map<string, Sample>();

  constructor(checksAll: boolean) {
    this.#perTypeMax = checksAll ? Number.POSITIVE_INFINITY : PER_TYPE_MAX;
  }

  /** Called when a call of a handler first uses a step. */
  begin(task: RegisteredTask | undefined, spec: SpecRecord): void {
    if (!task?.input || spec.chunk || spec.hookOf || this.#warnedTypes.has(spec.name)) return;
    const count = this.#countByType.get(spec.name) ?? 0;
    if (count >= this.#perTypeMax) return;
    const stored = storedDigest(spec);
    if (this.#samples.get(spec.id)?.stored === stored) return;
    this.#countByType.set(spec.name, count + 1);
    const sample = { stored, fields: validatedFields(task, spec), comparisons: 0 };
    remember(this.#samples, spec.id, sample, SAMPLES_MAX);
  }

  /** Called when an attempt of a workflow ends. */
  compare(task: RegisteredTask | undefined, spec: SpecRecord): void {
    const { id, name } = spec;
    const sample = this.#samples.get(id);
    if (!task || !sample || sample.comparisons >= COMPARISONS_MAX) return;
    sample.comparisons += 1;
    if (sample.stored !== storedDigest(spec)) return;
    void Promise.all([sample.fields, validatedFields(task, spec)]).then(([before, now]) => {
      if (!before || !now) return;
      const field = [...before.keys(), ...now.keys()].find((at) => before.get(at) !== now.get(at));
      if (field === undefined || this.#warnedTypes.has(name)) return;
      this.#warnedTypes.add(name);
      publish("etask:task:input-changed", { id, name, field: shortened(field, FIELD_LENGTH_MAX) });
    });
  }
}

/**
 * Validates outside of the task's async context. A refused input is reported by the next replay.
 */
function validatedFields(task: RegisteredTask, spec: SpecRecord): Promise<Fields | undefined> {
  const validate = async () => fieldsOf(await parseWith(task.input, "input", copyJson(spec.input)));
  return outside(validate).catch(() => undefined);
}

/**
 * Digests each field by its path, such as `input.items.0`. Goes breadth first, so that a long list
 * does not use up {@link FIELDS_MAX} before its siblings are seen. That bound also ends cycles.
 */
function fieldsOf(input: unknown): Fields {
  const fields = new Map<string, string>();
  const queue: [path: string, value: unknown][] = [["input", input]];
  for (const [path, raw] of queue) {
    const value = comparable(raw);
    const isLeaf = typeof value !== "object" || value === null;
    fields.set(path, isLeaf ? digest(String(value)) : "object");
    if (isLeaf) continue;
    const children = Object.entries(value).slice(0, FIELDS_MAX - queue.length);
    for (const [key, child] of children) queue.push([`${path}.${key}`, child]);
  }
  return fields;
}

/** A schema may return values whose content is not in their fields, such as a `Date`. */
function comparable(value: unknown): unknown {
  if (value instanceof Uint8Array) return digest(value);
  if (value instanceof Map || value instanceof Set) return [...value];
  const { toJSON } = Object(value);
  return typeof toJSON === "function" ? toJSON.call(value) : value;
}

function storedDigest({ name, input }: SpecRecord): string {
  return digest(JSON.stringify({ name, input }));
}

function digest(data: string | Uint8Array): string {
  return hash("sha256", data, "base64");
}
