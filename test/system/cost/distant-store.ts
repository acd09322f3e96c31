import type { Clock } from "../../../src/base/time/clock.ts";
import type { Part } from "../../../src/store/part.ts";
import { PassingStore } from "../../../src/store/passing-store.ts";
import type { KeyRange } from "../../../src/store/range.ts";
import type { LeaseId, RangeOptions, Store, WatchOptions } from "../../../src/store/store.ts";
import { onTheWay } from "./on-the-way.ts";

/** The way between a client and its store. */
export interface Distance {
  readonly clock: Clock;
  readonly roundTripMs: number;
  /** Gets each call as it is sent. */
  readonly onCall?: (call: string) => void;
}

/** A store whose calls take a round trip, and whose changes are pushed in half of one. */
export class DistantStore extends PassingStore {
  readonly #distance: Distance;

  constructor(below: Store, distance: Distance) {
    super(below);
    this.#distance = distance;
  }

  override get(key: string) {
    return this.#call(`read ${key}`, () => super.get(key));
  }

  override range(range: KeyRange, options?: RangeOptions) {
    return this.#call(`read ${range.start}`, () => super.range(range, options));
  }

  override commit(parts: readonly Part[]) {
    const writes = parts.flatMap((part) => part.writes);
    const keys = writes.map(({ op, key }) => `${op === "put" ? "+" : "-"}${key}`);
    return this.#call(`commit ${keys.join(" ")}`, () => super.commit(parts));
  }

  override grant(ttlMs: number) {
    return this.#call("grant", () => super.grant(ttlMs));
  }

  override revoke(lease: LeaseId) {
    return this.#call("revoke", () => super.revoke(lease));
  }

  override async *watch(range: KeyRange, options: WatchOptions) {
    this.#distance.onCall?.(`watch ${range.start}`);
    await this.#travel();
    for await (const batch of onTheWay(super.watch(range, options), this.#travel)) {
      if (options.signal?.aborted) return;
      yield batch;
    }
  }

  async #call<T>(name: string, send: () => Promise<T>): Promise<T> {
    this.#distance.onCall?.(name);
    await this.#travel();
    return send().finally(this.#travel);
  }

  readonly #travel = () => this.#distance.clock.sleep(this.#distance.roundTripMs / 2);
}
