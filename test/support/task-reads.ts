import { PassingStore } from "../../src/store/passing-store.ts";
import type { Store } from "../../src/store/store.ts";
import { parseTaskKey, taskKey } from "../../src/task/keys/keyspace.ts";

/** A store that notes the keys of the entries that its ranges return. */
export class TaskReads extends PassingStore {
  #keys: string[] = [];
  #ranges = 0;

  override async range(...given: Parameters<Store["range"]>) {
    const page = await super.range(...given);
    this.#ranges += 1;
    this.#keys.push(...page.entries.map(({ key }) => key));
    return page;
  }

  /** The keys and the number of ranges that `work` reads, and an id for each spec, sorted. */
  async during<Result>(work: () => Promise<Result>) {
    [this.#keys, this.#ranges] = [[], 0];
    const result = await work();
    const ids = this.#keys.flatMap((key) => {
      const id = parseTaskKey(key)?.id;
      return id !== undefined && key === taskKey(id, "spec") ? id : [];
    });
    return { result, keys: this.#keys, ranges: this.#ranges, ids: ids.sort() };
  }
}
