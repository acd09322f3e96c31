/**
 * The application's database, in which the store lives: its transactions, and the rows that they
 * have committed and the store has not taken in yet. It follows `src/store/postgres/sql`.
 */
import { fieldsIn } from "../../src/base/values/json.ts";
import {
  type Deposit,
  type FoundRequests,
  type Moment,
  type NewValue,
  REQUEST_PREFIX,
  REQUESTED_PREFIX,
  type RequestFilter,
  type WaitingRequest,
} from "../../src/store/inbox.ts";
import type { MemoryStorage } from "../../src/store/memory/index.ts";
import { keyPresent, type Part, put } from "../../src/store/part.ts";
import { inRange, type KeyRange, keyRange } from "../../src/store/range.ts";
import type { Revision } from "../../src/store/store.ts";
import { taskKey } from "../../src/task/keys/keyspace.ts";
import { REQUESTS_RANGE } from "../../src/task/keys/request-keys.ts";

/** A row of the table of requests. */
export interface RequestRow {
  /** Drawn at the insert, so a later commit may have lower numbers. */
  readonly number: number;
  readonly xid: number;
  readonly subject: string;
  readonly value: Uint8Array;
}

/** A transaction of the application. */
export class Transaction {
  /** `lost`: it has committed, but a restore loses that. */
  state: "open" | "committed" | "rolled back" | "lost" = "open";
  readonly xid: number;
  readonly deposits: Deposit[] = [];
  readonly requests: RequestRow[] = [];

  constructor(xid: number) {
    this.xid = xid;
  }
}

/** Far smaller than those of PostgreSQL, so that small worlds reach them. */
export interface Bounds {
  /** Most requests in one intake. */
  readonly intake: number;
  /** Most requests that a search returns. */
  readonly found: number;
  /** A transaction with more requests is large. */
  readonly large: number;
}

/** The keys of so many requests fit one part. */
const INTAKE_MAX = 16;
const EMPTY = new Uint8Array();

/** The database of one world. */
export class Database {
  /** The revision of the last intake. No read shows an earlier state. */
  takenInAt: Revision = 0;
  readonly #storage: MemoryStorage;
  readonly #bounds: Bounds;
  #deposits: Deposit[] = [];
  #requests: RequestRow[] = [];
  /** The transactions that have begun since the last restore. */
  #recent: Transaction[] = [];
  #isLosing = false;
  #xids = 0;
  #numbers = 0;

  constructor(storage: MemoryStorage, bounds: Bounds) {
    this.#storage = storage;
    this.#bounds = bounds;
  }

  /** Whether committed rows wait for their intake. */
  get hasRows(): boolean {
    return this.#deposits.length + this.#requests.length > 0;
  }

  /** Whether any transaction has left a request, even one that was rolled back. */
  get isUsed(): boolean {
    return this.#numbers > 0;
  }

  begin(): Transaction {
    this.#xids += 1;
    const tx = new Transaction(this.#xids);
    this.#recent.push(tx);
    return tx;
  }

  /** Returns a function that restores the present rows, and rolls back all open transactions. */
  backUp(): () => void {
    const [deposits, requests, takenInAt] = [[...this.#deposits], this.#requests, this.takenInAt];
    this.#isLosing = true;
    return () => {
      [this.#deposits, this.#requests, this.takenInAt] = [deposits, requests, takenInAt];
      this.#isLosing = false;
      for (const tx of this.#recent.splice(0)) if (tx.state === "open") tx.state = "rolled back";
    };
  }

  leaveRequest(tx: Transaction, subject: string, value: Uint8Array): void {
    this.#numbers += 1;
    tx.requests.push({ number: this.#numbers, xid: tx.xid, subject, value });
  }

  commit(tx: Transaction): void {
    if (tx.state !== "open") return;
    tx.state = this.#isLosing ? "lost" : "committed";
    this.#deposits = [...this.#deposits, ...tx.deposits].sort(byRefusedKey);
    this.#requests = [...this.#requests, ...tx.requests].sort((a, b) => a.number - b.number);
  }

  /** What a transaction sees at some keys. */
  read(tx: Transaction, keys: readonly string[]): NewValue[] {
    const deposits = [...this.#deposits, ...tx.deposits].sort(byRefusedKey);
    const isRead = ({ value }: WaitingRequest) => keys.includes(taskKey(idIn(value), "spec"));
    return keys.flatMap((key) => {
      if (key === REQUEST_PREFIX) {
        return tx.requests.length > 0 || this.waiting().some(isRead) ? { key, value: EMPTY } : [];
      }
      const found = this.#storage.get(key) ?? deposits.find((each) => each.key === key);
      return found ? { key, value: found.value } : [];
    });
  }

  /** What a transaction sees of the writes under `prefix`. */
  moment(tx: Transaction, prefix: string): Moment {
    const deposits = [...this.#deposits, ...tx.deposits]
      .filter(({ others }) => others.some(({ key }) => key.startsWith(prefix)))
      .map(({ refusedKey }) => refusedKey);
    return { asOf: this.#storage.revision, deposits };
  }

  /** The committed requests that are left: those with keys, and then the rows. */
  waiting(): WaitingRequest[] {
    const { entries } = this.#storage.range(REQUESTS_RANGE, {});
    const stored = entries.map(({ key, value, modRevision: revision }) => {
      const [, , transaction = ""] = key.split(/[.#]/);
      return {
        number: `${rowNumberIn(key)}`,
        transaction,
        value,
        stored: { key, revision },
      };
    });
    const rows = this.#requests.map(({ number, xid, value }) => {
      return { number: `${number}`, transaction: `${xid}`, value, stored: undefined };
    });
    return [...stored, ...rows];
  }

  search({ ids, names, texts, before = [] }: RequestFilter): FoundRequests {
    const waiting = this.waiting();
    const earlier = before.flatMap(({ transaction, number }) => {
      const own = waiting.filter((it) => it.transaction === transaction && +it.number < +number);
      return own.length > this.#bounds.large ? [] : own;
    });
    const found = waiting.filter((request) => {
      const { value } = request;
      const has = (text: string) => Buffer.from(value).includes(JSON.stringify(text));
      if (earlier.includes(request)) return true;
      return ids.includes(idIn(value)) || (names.some(has) && texts.some(has));
    });
    const first = found.slice(0, this.#bounds.found);
    const newest = first[0] && String(Math.max(...waiting.map(({ number }) => Number(number))));
    return Object.assign(first, { isCut: first.length < found.length, newest });
  }

  behindLarge(skipped: readonly string[]): WaitingRequest[] {
    const byNumber = this.waiting().sort((a, b) => Number(a.number) - Number(b.number));
    const all = [...Map.groupBy(byNumber, ({ transaction }) => transaction)];
    const large = all.findIndex(([, { length }]) => length > this.#bounds.large);
    const behind = all.slice(large + 1).filter(([xid]) => large >= 0 && !skipped.includes(xid));
    const bySize = behind.map(([, requests]) => requests).sort((a, b) => a.length - b.length);
    return bySize.flat().slice(0, this.#bounds.intake);
  }

  /** The parts as they are judged, after the deposits for their guards. */
  prepare(parts: readonly Part[]): Part[] {
    return parts.map((part) => {
      const guards = part.guards.map((guard) => {
        this.reveal(keyRange(guard.key));
        return guard.key === REQUEST_PREFIX && this.isUsed ? keyPresent(guard.key) : guard;
      });
      return { ...part, guards };
    });
  }

  /** Reads and guards see the deposits for their keys, but no request before its intake. */
  reveal(range: KeyRange): void {
    const isWanted = ({ key, others: [first] }: Deposit) =>
      inRange(range, key) || (first !== undefined && inRange(range, first.key));
    if (this.#deposits.some(isWanted)) this.#takeInDeposits();
  }

  /** One intake: the deposits, then these requests or the oldest. Returns whether more are left. */
  takeIn(numbers?: readonly string[]): boolean {
    this.#takeInDeposits();
    const head = String(this.#storage.revision).padStart(16, "0");
    const wanted = this.#requests.filter(({ number }) => numbers?.includes(`${number}`) ?? true);
    const rows = wanted.slice(0, numbers ? INTAKE_MAX : this.#bounds.intake);
    this.#requests = this.#requests.filter((row) => !rows.includes(row));
    this.#write(
      rows.flatMap(({ number, xid, subject, value }) => {
        const position = `${head}.${String(number).padStart(19, "0")}.${xid}`;
        const marker = { key: `${REQUESTED_PREFIX}${subject}#${position}`, value: EMPTY };
        return [
          { key: `${REQUEST_PREFIX}${position}#${subject}`, value },
          ...(subject ? [marker] : []),
        ];
      }),
    );
    return this.hasRows;
  }

  #takeInDeposits(): void {
    for (const { key, value, others, refusedKey } of this.#deposits.splice(0)) {
      const isFree = !this.#storage.get(key);
      this.#write(isFree ? [{ key, value }, ...others] : [{ key: refusedKey, value }]);
    }
  }

  #write(values: readonly NewValue[]): void {
    if (values.length === 0) return;
    this.#storage.commit([{ guards: [], writes: values.map(({ key, value }) => put(key, value)) }]);
    this.takenInAt = this.#storage.revision;
  }
}

/** The number of the row from which the key of a request comes. */
export function rowNumberIn(key: string): number {
  return Number(key.split(".")[1]);
}

function idIn(request: Uint8Array): string {
  return String(fieldsIn(request).id);
}

function byRefusedKey(one: Deposit, other: Deposit): number {
  return one.refusedKey < other.refusedKey ? -1 : 1;
}
