import type { WatchBatch } from "../../src/store/store.ts";
import { handKey } from "../../src/task/keys/keyspace.ts";
import { poolOf } from "../../src/task/keys/limit-keys.ts";
import { readyLevel, readyOrder } from "../../src/task/keys/ready-keys.ts";
import { decodeHand } from "../../src/task/records/decode.ts";
import { decodeWorker } from "../../src/task/records/decode-members.ts";
import type { Finding } from "./finding.ts";
import { LimitNumbers } from "./limit-numbers.ts";
import type { TaskStep } from "./task-step.ts";

/** Time within which a worker has heard of a task, and its earlier takes have landed. */
const KNOWN_MS = 2_500;

interface Turn {
  readonly id: string;
  readonly pool: string;
  readonly queue: string;
  readonly level: string;
  /** Since when it had been waiting. */
  readonly since: number;
  readonly at: number;
  /** Its position among all takes. */
  readonly place: readonly [batch: number, index: number];
  readonly count: number;
}

/**
 * In a world without faults and with a single worker, checks that the keys of a `ready` limit take
 * turns: while a task of one key waits, another key gets at most as many turns as its number.
 */
export class TurnCheck {
  readonly findings: Finding[] = [];
  readonly #numbers = new LimitNumbers();
  readonly #workers = new Set<string>();
  readonly #waiting = new Map<string, { readonly since: number; readonly level: string }>();
  readonly #turns: Turn[] = [];
  #disturbed = false;

  /** Records one revision with its virtual time. */
  step({ revision, events }: WatchBatch, steps: readonly TaskStep[], at: number): void {
    const hands = new Map<string, readonly string[]>();
    for (const event of events) {
      const { type, key } = event;
      this.#numbers.apply(revision, event);
      if (type === "delete") continue;
      const { value } = event.entry;
      if (key.startsWith("hand/")) {
        hands.set(key, Object.values(decodeHand(value).queues).flat());
      }
      if (key.startsWith("worker/") && !key.endsWith("~") && decodeWorker(value).concurrency > 0) {
        this.#workers.add(key);
      }
    }
    for (const { id, next, task } of steps) {
      const limits = task.spec?.limits ?? [];
      const [limit] = limits;
      if (!limit || limits.some(({ kind }) => kind !== "ready")) continue;
      if (this.#numbers.isPaused(limit, 0)) this.#disturbed = true;
      const waited = this.#waiting.get(id);
      this.#waiting.delete(id);
      if (next?.state !== "running" || !waited) {
        // To the worker, a waiting task that is cancelled or moved looks like a turn.
        if (waited) this.#disturbed = true;
        continue;
      }
      const { worker = "", hand = 0, queue = task.spec?.queue ?? "" } = next;
      const index = hands.get(handKey(worker, hand))?.indexOf(id) ?? -1;
      const { count } = this.#numbers.loosest(limit, 0) ?? limit;
      const place = [hand, index] as const;
      this.#turns.push({ id, pool: poolOf(limit), queue, ...waited, at, place, count });
    }
    for (const event of events) {
      if (event.type === "delete" || !/^ready\/[^/]+\/9\//.test(event.key)) continue;
      const { id } = JSON.parse(Buffer.from(event.entry.value).toString()) as { id: string };
      this.#waiting.set(id, { since: at, level: readyLevel(readyOrder(event.key)) });
    }
  }

  /** Checks all turns. */
  finish(): void {
    if (this.#workers.size !== 1 || this.#disturbed) return;
    const turns = this.#turns.toSorted(({ place: [a, b] }, { place: [c, d] }) => a - c || b - d);
    for (const [index, turn] of turns.entries()) this.#judge(turn, turns.slice(0, index));
  }

  /** Number of turns that others had while this one waited, since the last one of its key. */
  #judge({ id, pool, queue, level, since }: Turn, before: readonly Turn[]): void {
    const last = before.findLastIndex((each) => each.pool === pool && each.queue === queue);
    const others = new Map<string, number>();
    for (const each of before.slice(last + 1)) {
      if (each.queue !== queue || each.level !== level || each.at < since + KNOWN_MS) continue;
      const had = (others.get(each.pool) ?? 0) + 1;
      others.set(each.pool, had);
      if (had !== each.count + 1) continue;
      const what = `${each.pool} had ${had} turns in a row while it waited, of ${each.count}`;
      this.findings.push({ invariant: "W11", revision: 0, subject: id, what });
    }
  }
}
