/**
 * Checks the index and the lists of a world. It reads the storage directly and between two events,
 * so that it does not change what a seed does.
 */
import { type Clock, systemClock } from "../../src/base/time/clock.ts";
import type { MemoryStorage } from "../../src/store/memory/index.ts";
import type { WatchBatch } from "../../src/store/store.ts";
import { type Chance, chanceFor } from "../engine/chance.ts";
import { EPOCH_MS } from "../engine/life-clock.ts";
import type { Scheduler } from "../engine/scheduler.ts";
import type { Finding } from "../oracle/finding.ts";
import { IndexCheck } from "./index-check.ts";
import { compareLists } from "./list-check.ts";
import { phaseOf } from "./task-facts.ts";

/** The number of revisions that change tasks until the first look. Each gap is twice as long. */
const FIRST_GAP = 60;
const FILTERS_PER_LOOK = 2;
/** A look may be at a revision this far back. */
const REVISIONS_BACK = 10;

/** The inspector of one world. */
export class ListInspector {
  /** How many comparisons it has made, by their kind. */
  readonly verdicts = new Map<string, number>();
  readonly #index = new IndexCheck();
  readonly #storage: MemoryStorage;
  readonly #scheduler: Scheduler;
  readonly #chance: Chance;
  #gap = FIRST_GAP;
  #untilLook: number;

  constructor(storage: MemoryStorage, scheduler: Scheduler, seed: number) {
    this.#storage = storage;
    this.#scheduler = scheduler;
    this.#chance = chanceFor(seed, "lists");
    this.#untilLook = this.#chance.below(FIRST_GAP);
  }

  get findings(): Finding[] {
    return this.#index.findings;
  }

  /** Checks one revision, and sometimes has the lists compared before the next event. */
  step(batch: WatchBatch): void {
    this.#index.step(batch);
    const changes = (prefix: string) => batch.events.some(({ key }) => key.startsWith(prefix));
    if (changes("task/")) this.#untilLook -= 1;
    if (this.#untilLook >= 0 && !changes("meta")) return;
    if (this.#untilLook < 0) {
      this.#untilLook = this.#chance.between(0.5, 1.5) * this.#gap;
      this.#gap *= 2;
    }
    this.#scheduler.beforeNextEvent(() => this.look(this.#chance.below(REVISIONS_BACK)));
  }

  /** Notes a revision that a restore will lose. */
  stepLost({ events }: WatchBatch): void {
    const metas = events.flatMap((event) =>
      event.key === "meta" && event.type === "put" ? event.entry : [],
    );
    this.#index.hasRestored = true;
    if (metas.some((meta) => phaseOf(meta) === "filling")) this.#index.hasLostUpgrade = true;
  }

  /** Compares the lists and counts as they were `back` revisions ago. */
  async look(back = 0): Promise<void> {
    if (this.findings.length > 0) return;
    const storage = this.#storage;
    const { findings, lists, counts } = await compareLists({
      store: storage.open(),
      revision: storage.log.at(-1 - back)?.revision ?? storage.revision,
      clock: standingClock(this.#scheduler.now),
      chance: this.#chance,
      filters: FILTERS_PER_LOOK,
    });
    this.findings.push(...findings);
    this.#count("lists and dry runs", lists);
    this.#count("counts of queues", counts);
  }

  #count(kind: string, more: number): void {
    this.verdicts.set(kind, (this.verdicts.get(kind) ?? 0) + more);
  }
}

function standingClock(ms: number): Clock {
  return {
    now: () => Math.floor(EPOCH_MS + ms),
    monotonic: () => ms,
    sleep: () => Promise.reject(new Error("A list does not sleep.")),
    after: () => () => {},
    nextTurn: (action) => systemClock.nextTurn(action),
  };
}
