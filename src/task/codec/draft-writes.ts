import { encodeJson, fieldsIn } from "../../base/values/json.ts";
import type { NewValue } from "../../store/inbox.ts";
import type { Write } from "../../store/part.ts";
import { taskKey } from "../keys/keyspace.ts";
import type { CodecContext } from "./codec.ts";
import { allOf, type Coder, type Pending } from "./coder.ts";
import { contextOf, type UserRecord, userRecordIn } from "./user-fields.ts";

/** Looks up the name and tags of a task. */
export type ContextLookup = (id: string) => CodecContext | Promise<CodecContext>;

/**
 * Writes whose user data, such as inputs and results, is being encoded by the app's codec. The
 * constructor parses their records, `encode` replaces the fields, and `serialize` returns the new
 * writes. The given writes are not changed.
 */
export class DraftWrites<Each extends Write | NewValue> {
  readonly #writes: readonly Each[];
  /** By their plain bytes. A spec shares its bytes with its index entry, and is encoded once. */
  readonly #records = new Map<Uint8Array, UserRecord>();
  #isEncoded = false;

  constructor(writes: readonly Each[]) {
    this.#writes = writes;
    for (const write of writes) {
      if (!("value" in write) || this.#records.has(write.value)) continue;
      const found = userRecordIn(write.key, write.value);
      if (found) this.#records.set(write.value, found);
    }
  }

  get isEncoded(): boolean {
    return this.#isEncoded;
  }

  /** Can be repeated after a failure, and then encodes the fields that are still plain. */
  encode(coder: Coder, lookUp: ContextLookup): Pending {
    if (this.#isEncoded) return undefined;
    const work: Pending[] = [];
    for (const { fields, task } of this.#records.values()) {
      const context = typeof task === "string" ? (this.#contextOf(task) ?? lookUp(task)) : task;
      const encode = (found: CodecContext) => coder.encodeFields(fields, found);
      work.push(context instanceof Promise ? context.then(encode) : encode(context));
    }
    const pending = allOf(work);
    this.#isEncoded = pending === undefined;
    return pending?.then(() => {
      this.#isEncoded = true;
    });
  }

  /** The encoded writes; the given array itself if it has no user data. */
  serialize(): readonly Each[] {
    if (!this.#isEncoded) throw new Error("A draft was serialized before it was encoded.");
    let writes = this.#writes;
    for (const [plain, { record }] of this.#records) {
      const value = encodeJson(record);
      writes = writes.map((write) =>
        "value" in write && write.value === plain ? { ...write, value } : write,
      );
    }
    return writes;
  }

  /** The name and tags of a task whose spec is among the writes. */
  #contextOf(id: string): CodecContext | undefined {
    const key = taskKey(id, "spec");
    const spec = this.#writes.find((write) => write.key === key);
    return spec && "value" in spec ? contextOf(fieldsIn(spec.value)) : undefined;
  }
}
