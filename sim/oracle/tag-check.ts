/** I2: the tag index. That its entries go after their tasks is part of I14. */
import type { WatchBatch } from "../../src/store/store.ts";
import { idOfTagEntry } from "../../src/task/indexes/tag-index.ts";
import { parseTaskKey } from "../../src/task/keys/keyspace.ts";
import { tagPrefix } from "../../src/task/keys/tag-keys.ts";
import { decodeSpec } from "../../src/task/records/decode.ts";
import type { SpecRecord } from "../../src/task/records/records.ts";
import type { Finding } from "./finding.ts";

/** Checks the tags of each task whose spec or entries have changed. */
export class TagCheck {
  readonly findings: Finding[] = [];
  readonly #tasks = new Map<string, { readonly spec: SpecRecord; readonly created: number }>();
  readonly #entries = new Map<string, { readonly id: string; readonly revision: number }>();

  /** Checks one revision. */
  step({ events, revision }: WatchBatch): void {
    /** The changed tasks, with the tags that they had. */
    const changed = new Map<string, readonly string[]>();
    const note = (id = "") => changed.set(id, changed.get(id) ?? this.#tagsOf(id));
    for (const event of events) {
      const { key } = event;
      const entry = event.type === "put" ? event.entry : undefined;
      const of = parseTaskKey(key);
      if (of?.part === "spec") {
        note(of.id);
        if (!entry) this.#tasks.delete(of.id);
        else
          this.#tasks.set(of.id, { spec: decodeSpec(entry.value), created: entry.createRevision });
      } else if (key.startsWith("tag/")) {
        if (entry) this.#entries.set(key, { id: idOfTagEntry(entry) ?? "", revision });
        note(this.#entries.get(key)?.id);
        if (!entry) this.#entries.delete(key);
      }
    }
    for (const [id, had] of changed) {
      for (const what of this.#faults(id, had)) {
        this.findings.push({ invariant: "I2", revision, subject: id, what });
      }
    }
  }

  #tagsOf(id: string): readonly string[] {
    return this.#tasks.get(id)?.spec.tags ?? [];
  }

  *#faults(id: string, had: readonly string[]): Generator<string, void> {
    const task = this.#tasks.get(id);
    if (!task) return;
    const { tags = [], parent } = task.spec;
    for (const tag of [...had, ...this.#tagsOf(parent?.id ?? "")]) {
      if (!tags.includes(tag)) yield `it lacks the tag ${tag}`;
    }
    for (const tag of parent ? [] : tags) {
      const { length } = [...this.#entries].filter(
        ([key, entry]) =>
          entry.id === id && entry.revision >= task.created && key.startsWith(tagPrefix(tag)),
      );
      if (length !== 1) yield `the index of ${tag} lists it ${length} times`;
    }
  }
}
