import type { WatchBatch } from "../../src/store/store.ts";
import { isLineKey } from "../../src/task/keys/limit-keys.ts";
import { readyOrder } from "../../src/task/keys/ready-keys.ts";
import type { Finding } from "./finding.ts";

/**
 * Time within which a worker must know of a ready task: workers search every 2 s, or less
 * often if the store is slow.
 */
const KNOWN_MS = 5_000;

/** A take that was not applied within this time after a later one never will be. */
const UNDER_WAY_MS = 50;

interface PassedOver {
  readonly revision: number;
  readonly taken: string;
  readonly key: string;
  readonly at: number;
}

/**
 * In a world without faults, checks that tasks are taken in order: none while an earlier one of its
 * shard is waiting that the worker must have seen. Several workers share the tasks of a line with
 * limits and may be ahead of each other, so there only a single worker is checked.
 */
export class OrderCheck {
  readonly findings: Finding[] = [];
  /** Skipped entries, which may belong to another take that is still under way. */
  #passed: PassedOver[] = [];
  readonly #workers = new Set<string>();
  /** When each entry of the ready index was written, by shard and key. */
  readonly #shards = new Map<string, Map<string, number>>();

  /** Checks one revision with its virtual time. */
  step({ revision, events }: WatchBatch, now: number): void {
    this.#judge(now);
    const taken: string[] = [];
    const takes = events.some(({ type, key }) => type === "put" && key.startsWith("hand/"));
    for (const { type, key } of events) {
      if (key.startsWith("worker/")) this.#workers[type === "put" ? "add" : "delete"](key);
      if (!key.startsWith("ready/")) continue;
      const shard = this.#shardOf(key);
      if (type === "put") shard.set(key, now);
      else {
        shard.delete(key);
        if (takes) taken.push(key);
      }
    }
    for (const key of taken) this.#check(revision, key, now);
  }

  #check(revision: number, taken: string, now: number): void {
    if (isLineKey(taken) && this.#workers.size > 1) return;
    for (const [key, since] of this.#shardOf(taken)) {
      if (now - since < KNOWN_MS || readyOrder(key) >= readyOrder(taken)) continue;
      this.#passed.push({ revision, taken, key, at: now });
    }
  }

  /** An entry that is still there some time after a later one was taken was really skipped. */
  #judge(now: number): void {
    const due = this.#passed.filter(({ at }) => now - at > UNDER_WAY_MS);
    this.#passed = this.#passed.filter((each) => !due.includes(each));
    for (const { revision, taken, key, at } of due) {
      const since = this.#shardOf(key).get(key);
      if (since === undefined || since > at) continue;
      const what = `it was taken before ${key}, which was first`;
      this.findings.push({ invariant: "I8", revision, subject: taken, what });
    }
  }

  #shardOf(key: string): Map<string, number> {
    const name = key.slice(0, key.lastIndexOf("/"));
    const shard = this.#shards.get(name) ?? new Map<string, number>();
    this.#shards.set(name, shard);
    return shard;
  }
}
