/**
 * Finds out which queues have tasks in rare shards (`task/apart.ts`) and which have lines of tasks
 * with limits, so that a worker follows these only where they exist. This costs one read and one
 * watch per queue instead of one per shard.
 *
 * What was found once stays known while the worker follows the queue. The ranges are read again
 * from time to time (`rounds.ts`), unless nothing waits at all.
 */
import { type Runtime, runLoop } from "../../base/async/loop.ts";
import { inRange, type KeyRange } from "../../store/range.ts";
import type { Store } from "../../store/store.ts";
import { linesRange } from "../../task/keys/limit-keys.ts";
import { isRareShard, rareRange, shardsOf } from "../../task/keys/ready-keys.ts";
import { Rounds } from "./rounds.ts";

const RESCAN_MS = 30_000;

/** Context of an {@link ApartGate}. */
interface ApartGateDeps {
  readonly store: Store;
  readonly runtime: Runtime;
  /** Called when a queue turns out to have such tasks or lines. */
  changed(): void;
  /** Whether no task waits in any queue of this worker; the answer may be cached. */
  nothingWaits(): Promise<boolean>;
}

/** Knows the queues with tasks in rare shards, and those with lines. */
export class ApartGate {
  readonly #deps: ApartGateDeps;
  /** Starts of the ranges in which something was found. */
  readonly #open = new Set<string>();

  constructor(deps: ApartGateDeps) {
    this.#deps = deps;
  }

  /** The shards of a queue that may contain tasks. */
  shardsOf(queue: string): readonly number[] {
    const shards = shardsOf(queue).map(({ shard }) => shard);
    const open = this.#open.has(rareRange(queue).start);
    return open ? shards : shards.filter((shard) => !isRareShard(shard));
  }

  /** Whether a queue may have lines. */
  hasLines(queue: string): boolean {
    return this.#open.has(linesRange(queue).start);
  }

  /** Forgets a queue that is no longer followed. */
  forget(queue: string): void {
    for (const { start } of [rareRange(queue), linesRange(queue)]) this.#open.delete(start);
  }

  /** Watches the queues until `signal` aborts, or until everything was found in all of them. */
  async run(queues: readonly string[], signal: AbortSignal): Promise<void> {
    const { runtime } = this.#deps;
    const loops = queues.map((queue) =>
      runLoop(`apart ${queue}`, runtime, signal, (ends) => this.#follow(queue, ends)),
    );
    await Promise.all(loops);
  }

  async #follow(queue: string, signal: AbortSignal): Promise<void> {
    const ranges = [rareRange(queue), linesRange(queue)];
    const closed = () => ranges.filter(({ start }) => !this.#open.has(start));
    const { runtime, nothingWaits } = this.#deps;
    const rounds = new Rounds(runtime, rareRange(queue), RESCAN_MS, nothingWaits);
    while (!signal.aborted && closed().length > 0) {
      await rounds.next(signal, (ends) => this.#find(closed(), ends));
    }
  }

  #see(range: KeyRange): void {
    this.#open.add(range.start);
    this.#deps.changed();
  }

  /** Reads, then watches for a while, until one of the ranges has an entry. */
  async #find(ranges: readonly KeyRange[], signal: AbortSignal): Promise<void> {
    const { store } = this.#deps;
    const [first, last] = [ranges[0] as KeyRange, ranges.at(-1) as KeyRange];
    const all = { start: first.start, end: last.end };
    const { entries, revision: after } = await store.range(all, { limit: 1 });
    const found = ranges.find((range) => entries[0] && inRange(range, entries[0].key));
    if (found) {
      this.#see(found);
      return;
    }
    for await (const { events } of store.watch(all, { after, signal })) {
      const seen = ranges.filter((range) => events.some(({ key }) => inRange(range, key)));
      for (const range of seen) this.#see(range);
      if (seen.length > 0) return;
    }
  }
}
