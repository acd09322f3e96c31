import type { StoreInbox } from "../store/inbox.ts";
import { PART_OPS_MAX } from "../store/limits.ts";
import { keyUnchanged, type Part } from "../store/part.ts";
import { PassingStore } from "../store/passing-store.ts";
import type { PartResult, Store } from "../store/store.ts";
import { ADMISSION_KEY, batchOfHandKey, META_KEY } from "../task/keys/keyspace.ts";
import type { LayoutMonitor } from "../task/processes/layout-monitor.ts";

/**
 * Refuses enqueues, and `app.tasks.take`, once the store has a newer layout.
 *
 * If the last check is stale, the enqueue's own commit is guarded by `meta`, so it waits for no
 * additional read. An enqueue in the caller's transaction reads `meta` in that transaction. A take
 * reads it first: its parts must stay the same objects, because they are committed again after a
 * lost answer (`store/resolving-store.ts`).
 */
export class LayoutGuard extends PassingStore {
  readonly #layout: LayoutMonitor;

  constructor(below: Store, layout: LayoutMonitor) {
    super(below);
    this.#layout = layout;
  }

  override get inbox(): StoreInbox | undefined {
    const { inbox } = this.below;
    if (!inbox) return undefined;
    const layout = this.#layout;
    return {
      requests: inbox.requests,
      read: (tx, keys) => inbox.read(tx, keys),
      pending: (key, tx) => inbox.pending(key, tx),
      put: async (tx, deposits) => {
        const [meta] = layout.isStale ? await inbox.read(tx, [META_KEY]) : [];
        // A transaction sees no revisions. If this one is outdated, a later guard corrects it.
        if (meta) layout.update({ value: meta.value, modRevision: layout.revision });
        if (layout.error) throw layout.error;
        return inbox.put(tx, deposits);
      },
    };
  }

  override commit(parts: readonly Part[]): Promise<PartResult[]> {
    const { error, isStale } = this.#layout;
    if (!(error || isStale)) return this.below.commit(parts);
    if (!parts.some((part) => enqueues(part) || takes(part))) return this.below.commit(parts);
    if (error) return Promise.reject(error);
    if (parts.every((part) => enqueues(part) && hasRoom(part))) return this.#commitGuarded(parts);
    return this.#layout.refresh().then(() => this.commit(parts));
  }

  async #commitGuarded(parts: readonly Part[]): Promise<PartResult[]> {
    const { revision } = this.#layout;
    const results = await this.below.commit(
      parts.map((part) => ({
        ...part,
        guards: [...part.guards, keyUnchanged(META_KEY, revision)],
        otherwise: [...(part.otherwise ?? []), META_KEY],
      })),
    );
    const meta = results[0]?.reads.at(-1);
    if (results.some(({ applied }) => applied) || (meta?.modRevision ?? 0) === revision) {
      this.#layout.confirm();
      return results.map((result) => ({ ...result, reads: result.reads.slice(0, -1) }));
    }
    this.#layout.update(meta);
    return this.commit(parts);
  }
}

/** An enqueue checks that the store has room for it. */
function enqueues({ guards }: Part): boolean {
  return guards.some(({ key }) => key === ADMISSION_KEY);
}

/** A take lists its batch. */
function takes({ writes }: Part): boolean {
  return writes.some(({ op, key }) => op === "put" && isBatchKey(key));
}

function isBatchKey(key: string): boolean {
  return key.startsWith("hand/") && batchOfHandKey(key) !== undefined;
}

/** Whether the part can hold one more guard and read. */
function hasRoom({ guards, otherwise = [] }: Part): boolean {
  return Math.max(guards.length, otherwise.length) < PART_OPS_MAX;
}
