import { EVENTS_QUEUE } from "../../sim/events/tasks.ts";
import type { Finding } from "../../sim/oracle/finding.ts";
import type { HistoryCheck } from "../../sim/oracle/history-check.ts";
import type { Input } from "../../sim/world/handlers.ts";
import type { Ledger, Order } from "../../sim/world/ledger.ts";
import type { Entry, WatchBatch } from "../../src/store/store.ts";
import { nameOfKey, parseTaskKey } from "../../src/task/keys/keyspace.ts";
import { currentState } from "../../src/task/records/current.ts";
import { decodeSpec } from "../../src/task/records/decode.ts";
import { isFinal } from "../../src/task/records/state.ts";

/** How long a request may be on its way or be repeated. */
const UNSETTLED_MS = 30_000;

/**
 * Checks that each ordered task exists exactly once, and is removed only after its end or on
 * request.
 */
export class IdentityCheck {
  readonly findings: Finding[] = [];
  readonly #history: HistoryCheck;
  readonly #ledger: Ledger;
  /** Number of times that a task was created, by the number of its order, and by its id. */
  readonly #byOrder = new Map<number, number>();
  /** When the task of an order was first removed. An id may belong to several orders in turn. */
  readonly #goneAt = new Map<number, number>();
  readonly #orderOf = new Map<string, number>();
  readonly #idOf = new Map<number, string>();
  readonly #byTick = new Map<string, number>();

  constructor(history: HistoryCheck, ledger: Ledger) {
    this.#history = history;
    this.#ledger = ledger;
  }

  /** Call it before `HistoryCheck` replays the revision. */
  before({ revision, events }: WatchBatch, at: number): void {
    for (const event of events) {
      if (event.type === "delete") this.#forgetSchedule(event.key);
      const parsed = parseTaskKey(event.key);
      if (parsed?.part !== "spec") continue;
      const { id } = parsed;
      if (event.type === "delete") this.#gone(revision, id, at);
      else if (event.entry.version === 1) this.#created(revision, at, event.entry);
    }
  }

  /** Call it when everything has ended. */
  finish(): void {
    for (const order of this.#ledger.orders) {
      const count = this.#byOrder.get(order.n) ?? 0;
      const { answer } = order;
      const { kind } = answer;
      if (kind === "created" && count === 0) this.#wrong(order, count);
      // The store refused a second copy, and the first one arrived when it was no longer refused.
      // A store error must say that this can happen.
      const deniesWrite = answer.kind === "refused" && answer.code?.startsWith("STORE_");
      const late = !deniesWrite && order.resent;
      // A second copy found the task of the first one, which somebody else had changed since.
      const own = answer.kind === "joined" && answer.id === this.#idOf.get(order.n);
      // Or the task of the first copy was removed before the second one arrived.
      const goneAt = this.#goneAt.get(order.n) ?? Number.POSITIVE_INFINITY;
      const removed = goneAt - order.sentAt < UNSETTLED_MS;
      const none = kind === "joined" || kind === "refused";
      if (none && count > 0 && !late && !own && !removed) this.#wrong(order, count);
    }
  }

  #created(revision: number, at: number, entry: Entry): void {
    const { id, schedule, input, parent, queue } = decodeSpec(entry.value);
    // Its parent has ordered it, or `event-rows.ts` judges it.
    if (parent || queue === EVENTS_QUEUE) return;
    const find = (what: string) => this.#find(revision, id, what);
    if (schedule) {
      const count = (this.#byTick.get(id) ?? 0) + 1;
      this.#byTick.set(id, count);
      if (count > 1 && !this.#ledger.removed.has(id)) find(`made for its instant ${count} times`);
      return;
    }
    const { n } = input as Input;
    // `signalOrStart` may create its task any number of times.
    if (n === 0) return void this.#orderOf.delete(id);
    const count = (this.#byOrder.get(n) ?? 0) + 1;
    this.#byOrder.set(n, count);
    this.#idOf.set(n, id);
    this.#orderOf.set(id, n);
    const sentAt = this.#ledger.orders.find((order) => order.n === n)?.sentAt ?? 0;
    // Nobody remembers a task that was removed while a copy of its request was still on its way.
    const wasRemoved = this.#goneAt.has(n) && at - sentAt <= UNSETTLED_MS;
    if (count > 1 && !wasRemoved) find(`order ${n} was carried out ${count} times`);
  }

  /** A schedule that is created again starts from the beginning. */
  #forgetSchedule(key: string): void {
    if (!key.startsWith("schedule/")) return;
    for (const id of this.#byTick.keys()) {
      if (id.startsWith(`${nameOfKey(key)}@`)) this.#byTick.delete(id);
    }
  }

  #gone(revision: number, id: string, at: number): void {
    const n = this.#orderOf.get(id);
    if (n !== undefined && !this.#goneAt.has(n)) this.#goneAt.set(n, at);
    const task = this.#history.tasks.get(id);
    if (!task?.spec) return;
    const { state } = currentState(task.spec, task.state);
    if (isFinal(state) || this.#ledger.removed.has(id)) return;
    if (this.#ledger.purged.has(task.state?.queue ?? task.spec.queue)) return;
    this.#find(revision, id, `it was removed while ${state}, but nobody had asked for that`);
  }

  #wrong({ n, answer }: Order, count: number): void {
    const id = this.#idOf.get(n) ?? ("id" in answer ? answer.id : "");
    const how = "code" in answer ? `${answer.kind} with ${answer.code}` : answer.kind;
    this.#find(0, id, `order ${n} was ${how}, and carried out ${count} times`);
  }

  #find(revision: number, subject: string, what: string): void {
    this.findings.push({ invariant: "I1", revision, subject, what });
  }
}
