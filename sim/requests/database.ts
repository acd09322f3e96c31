/**
 * The application's database, in which the store lives: its transactions, and the rows that they
 * have committed and the store has not taken in yet. It follows `src/store/postgres/sql`.
 */
import {
  type Deposit,
  type NewValue,
  REQUEST_PREFIX,
  REQUESTED_PREFIX,
} from "../../src/store/inbox.ts";
import type { MemoryStorage } from "../../src/store/memory/index.ts";
import { put } from "../../src/store/part.ts";
import { inRange, type KeyRange } from "../../src/store/range.ts";
import type { Revision } from "../../src/store/store.ts";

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
  state: "open" | "committed" | "rolled back" = "open";
  readonly xid: number;
  readonly deposits: Deposit[] = [];
  readonly requests: RequestRow[] = [];

  constructor(xid: number) {
    this.xid = xid;
  }
}

const EMPTY = new Uint8Array();

/** The database of one world. */
export class Database {
  /** The revision of the last intake. No read shows an earlier state. */
  takenInAt: Revision = 0;
  readonly #storage: MemoryStorage;
  readonly #intakeRows: number;
  #deposits: Deposit[] = [];
  #requests: RequestRow[] = [];
  #xids = 0;
  #numbers = 0;

  /** One intake moves at most `intakeRows` requests. */
  constructor(storage: MemoryStorage, intakeRows: number) {
    this.#storage = storage;
    this.#intakeRows = intakeRows;
  }

  /** Whether committed rows wait for their intake. */
  get hasRows(): boolean {
    return this.#deposits.length + this.#requests.length > 0;
  }

  begin(): Transaction {
    this.#xids += 1;
    return new Transaction(this.#xids);
  }

  leaveRequest(tx: Transaction, subject: string, value: Uint8Array): void {
    this.#numbers += 1;
    tx.requests.push({ number: this.#numbers, xid: tx.xid, subject, value });
  }

  commit(tx: Transaction): void {
    tx.state = "committed";
    this.#deposits = [...this.#deposits, ...tx.deposits].sort(byRefusedKey);
    this.#requests = [...this.#requests, ...tx.requests].sort((a, b) => a.number - b.number);
  }

  /** What a transaction sees at a key. */
  read(tx: Transaction, key: string): NewValue | undefined {
    if (key === REQUEST_PREFIX && tx.requests.length > 0) return { key, value: EMPTY };
    const deposits = [...this.#deposits, ...tx.deposits].sort(byRefusedKey);
    const found = this.#storage.get(key) ?? deposits.find((each) => each.key === key);
    return found && { key, value: found.value };
  }

  /** Reads and guards see the deposits for their keys, but no request before its intake. */
  reveal(range: KeyRange): void {
    const isWanted = ({ key, others: [first] }: Deposit) =>
      inRange(range, key) || (first !== undefined && inRange(range, first.key));
    if (this.#deposits.some(isWanted)) this.#takeInDeposits();
  }

  /** One intake: the deposits, and then the oldest requests. Returns whether there are more. */
  takeIn(): boolean {
    this.#takeInDeposits();
    const head = String(this.#storage.revision).padStart(16, "0");
    const rows = this.#requests.splice(0, this.#intakeRows);
    this.#write(
      rows.flatMap(({ number, xid, subject, value }) => {
        const place = `${head}.${String(number).padStart(19, "0")}.${xid}`;
        const marker = { key: `${REQUESTED_PREFIX}${subject}#${place}`, value: EMPTY };
        return [
          { key: `${REQUEST_PREFIX}${place}#${subject}`, value },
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

function byRefusedKey(one: Deposit, other: Deposit): number {
  return one.refusedKey < other.refusedKey ? -1 : 1;
}
