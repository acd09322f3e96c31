/**
 * The time of the model. The model says what is to happen, and between which times. If the record
 * of an engine has it there, it happens at that place of the record, and so in the engine's order.
 * What the record lacks, or has too early or too late, is a violation.
 */

import type { Entry, Key } from "./record.ts";

/** How much later than its cause anything may happen in an engine, in milliseconds. */
const LATENCY_MS = 40;

/** A time in which a workflow may have no worker that can act for it. */
export interface Gap {
  readonly from: number;
  readonly until: number;
}

/** When something is to happen. */
export interface Timing {
  /** It is due so many milliseconds from now. */
  readonly ms?: number;
  /** It cannot be late. */
  readonly isExact?: boolean;
  /** It takes a worker for workflows, so it may wait for the end of a gap. */
  readonly needsWorker?: boolean;
  /** An engine may have done it in the same moment, just before its cause in the model. */
  readonly mayPrecede?: boolean;
  /** Once this holds, it need not happen. If the record lacks it, `otherwise` happens instead. */
  readonly unless?: () => boolean;
  readonly otherwise?: () => void;
  /** The record may lack it. Then it happens as late as it can. */
  readonly maySkip?: boolean;
  readonly owner?: object | undefined;
}

interface Item extends Timing {
  readonly key?: Key;
  readonly entry?: Entry | undefined;
  readonly at: number;
  readonly order: number;
  /** It has a place in the record, but leaves the entry there to be expected. */
  readonly isRecorded?: boolean;
  readonly slack?: number;
  readonly action: () => void;
}

const positionOf = ({ at, order }: Entry) => ({ at, order, isRecorded: true });
const LAST = Number.MAX_SAFE_INTEGER;

/** A list of things to come. Times are milliseconds since the workflow was enqueued. */
export class Agenda {
  now = 0;
  /** What an engine has done against the rules. */
  readonly violations: string[] = [];
  /** Why the model cannot say what must happen from some moment on. */
  unjudged: { readonly reason: string; readonly at: number } | undefined;
  /** The signals of the tries of functions, which die with their worker. */
  readonly mortal = new WeakSet<object>();
  /** Without a record, everything happens as early as it can. */
  readonly #record: Map<Key, Entry[]> | undefined;
  readonly #runs: readonly Entry[];
  readonly #gap: Gap | undefined;
  readonly #taken = new Set<Entry>();
  #items: Item[] = [];
  /** The present place in the record. */
  #order = 0;
  /** How much later than usual an engine may do what follows from the present moment. */
  #slack = 0;

  constructor(record?: readonly Entry[], gap?: Gap) {
    this.#record = record && new Map();
    for (const entry of record ?? []) {
      this.#record?.set(entry.key, [...(this.#record.get(entry.key) ?? []), entry]);
    }
    this.#runs = record?.filter(({ key }) => key.startsWith("run ")) ?? [];
    this.#gap = gap;
  }

  /** Whether there is a record to follow. */
  get follows(): boolean {
    return this.#record !== undefined;
  }

  get order(): number {
    return this.#order;
  }

  /** How much later than `now` a worker for workflows may act on the present moment. */
  get delay(): number {
    return this.#latest(this.now, true) - this.now;
  }

  /** Whether there may be no worker to act on the present moment. */
  get isInGap(): boolean {
    const gap = this.#gap;
    return gap !== undefined && this.now + LATENCY_MS >= gap.from && this.now <= gap.until;
  }

  /** The next entry with this key, if it is in time. */
  find(key: Key, { ms = 0, isExact, needsWorker, mayPrecede }: Timing = {}): Entry | undefined {
    const from = this.now + ms;
    const until = isExact ? from : this.#latest(from, needsWorker);
    const fits = (entry: Entry) =>
      entry.at >= from && (mayPrecede || entry.order >= this.#order) && !this.#taken.has(entry);
    const entry = this.#record?.get(key)?.find(fits);
    return entry && entry.at <= until && (isExact || !this.#isOfLaterRun(entry))
      ? entry
      : undefined;
  }

  /** The steps of a new run have the names of the old ones, but start only after these. */
  #isOfLaterRun({ key, order }: Entry): boolean {
    const [, verb, about = ""] = /^(\w+) (.*)$/s.exec(key) ?? [];
    const isBelow = (path: string) =>
      verb === "start"
        ? path === ""
        : about.startsWith(`${path}/`) || about.startsWith(`${path} race`);
    return this.#runs.some(
      (run) => run.order > this.#order && run.order < order && isBelow(run.key.slice(4)),
    );
  }

  /** Whether the rest of the record has this key, and has it before the other one. */
  comesFirst(key: Key, other: Key): boolean {
    const next = (of: Key) => this.#record?.get(of)?.find(({ order }) => order > this.#order);
    return (next(key)?.order ?? LAST) < (next(other)?.order ?? LAST);
  }

  /** Whether the record has this key after that place, and before the present. */
  hasPassed(key: Key, order: number): boolean {
    const isBetween = (entry: Entry) => entry.order > order && entry.order < this.#order;
    return this.#record?.get(key)?.some(isBetween) === true;
  }

  /** Something that follows from the present moment. Returns a function that calls it off. */
  expect(key: Key, timing: Timing, action: () => void): () => void {
    const { ms = 0, isExact, needsWorker } = timing;
    const due = this.now + ms;
    const entry = this.find(key, timing);
    const gap = needsWorker && this.#gap && due >= this.#gap.from ? this.#gap.until : 0;
    const unseen = this.#record && !isExact ? this.#latest(due, needsWorker) : Math.max(due, gap);
    const { at = unseen, order = LAST } = entry ?? {};
    if (entry) this.#taken.add(entry);
    return this.#add({ ...timing, key, entry, at, order, action });
  }

  /** Resolves at the first entry with one of these keys, or at once if none is in time. */
  passing(...keys: Key[]): Promise<void> {
    const entries = keys.flatMap((key) => this.find(key, { needsWorker: true }) ?? []);
    const [entry] = entries.sort((one, other) => one.order - other.order);
    if (!entry) return Promise.resolve();
    return new Promise((action) => this.#add({ ...positionOf(entry), action }));
  }

  /** Calls `action` at the next entry with this key, however late, if there is one. */
  when(key: Key, action: () => void): () => void {
    const entry = this.#record?.get(key)?.find(({ order }) => order > this.#order);
    return entry && !this.#isOfLaterRun(entry)
      ? this.#add({ ...positionOf(entry), action })
      : () => {};
  }

  /** Something that no record shows. It comes first in its millisecond. */
  after(ms: number, action: () => void, owner?: object): () => void {
    return this.#add({ at: this.now + ms, order: 0, action, owner });
  }

  /** Resolves at once. What follows from it may be later by `ms` in an engine. */
  lag(ms: number): Promise<void> {
    const slack = this.#slack + Math.ceil(ms);
    return new Promise((action) => this.#add({ at: this.now, order: 0, slack, action }));
  }

  /** Calls off all that belongs to `owner`. */
  drop(owner: object): void {
    this.#remove((item) => item.owner === owner);
  }

  /** The worker dies, and with it the functions that have outlived their timeouts. */
  dropMortal(): void {
    this.#remove(({ owner }) => owner !== undefined && this.mortal.has(owner));
  }

  violate(what: string): void {
    if (this.#record && !this.unjudged) this.violations.push(`at ${this.now} ms: ${what}`);
  }

  /** Only what has happened before now can be compared. */
  giveUp(reason: string): void {
    this.unjudged ??= { reason, at: this.now };
  }

  /** Does the next thing; false if none is left. */
  next(): boolean {
    const needless = this.#items.find(({ entry, unless }) => !entry && unless?.());
    const item = needless ?? this.#items[0];
    if (item === undefined) return false;
    this.#items.splice(this.#items.indexOf(item), 1);
    if (needless) {
      item.otherwise?.();
      return true;
    }
    this.now = Math.max(this.now, item.at);
    if (item.entry || item.isRecorded) this.#order = Math.max(this.#order, item.order);
    this.#slack = item.slack ?? 0;
    if (item.key && !item.entry && !item.maySkip) this.violate(`"${item.key}" is overdue`);
    item.action();
    return true;
  }

  #latest(due: number, needsWorker = false): number {
    const gap = this.#gap;
    const usual = due + LATENCY_MS + this.#slack;
    const waits = needsWorker && gap && usual >= gap.from && due <= gap.until;
    return waits ? gap.until + LATENCY_MS + this.#slack : usual;
  }

  #add(item: Item): () => void {
    this.#items.push(item);
    this.#items.sort((a, b) => a.at - b.at || a.order - b.order);
    return () => this.#remove((other) => other === item);
  }

  #remove(isGone: (item: Item) => boolean): void {
    for (const { entry } of this.#items.filter(isGone)) if (entry) this.#taken.delete(entry);
    this.#items = this.#items.filter((item) => !isGone(item));
  }
}
