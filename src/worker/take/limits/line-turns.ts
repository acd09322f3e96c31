import type { Clock } from "../../../base/time/clock.ts";
import { poolOf } from "../../../task/keys/limit-keys.ts";
import { readyLevel, sequenceFloor } from "../../../task/keys/ready-keys.ts";
import type { LimitNumber, LimitRecord } from "../../../task/records/limit-record.ts";

/** The turns of lines with the same first key. `after` is the position of the last one. */
interface Turn {
  after: string;
  served: number;
  lines: number;
}

/** A line, and the turns that it shares with others. */
export interface LineName {
  /** Prefix of the keys of all its tasks. */
  readonly key: string;
  /** Distinguishes it from every other line. */
  readonly mark: string;
  readonly group: string;
  readonly turn: Turn;
}

/** First number of a turn: numbers have 16 digits, so they sort as text. */
const TURNS_MIN = 1_000_000_000_000_000;

/** The turns of lines: a line that had its turn goes behind everything that waited by then. */
export class LineTurns {
  readonly #clock: Clock;
  readonly #numberOf: (limit: LimitRecord) => LimitNumber;
  readonly #turns = new Map<string, Turn>();
  #named = 0;
  #turnsHad = 0;
  /** Time of the last turn, in the form that sequences have. */
  #time = { ms: -1, text: "" };

  constructor(clock: Clock, numberOf: (limit: LimitRecord) => LimitNumber) {
    this.#clock = clock;
    this.#numberOf = numberOf;
  }

  /** Adds a line to the turns; `undefined` if its tasks have no limits. */
  begin(key: string, limits: readonly LimitRecord[]): LineName | undefined {
    const first = limits.find(({ kind }) => kind === "ready") ?? limits[0];
    if (!first) return undefined;
    const group = poolOf(first);
    const turn = this.#turns.get(group) ?? { after: "", served: 0, lines: 0 };
    turn.lines += 1;
    this.#turns.set(group, turn);
    this.#named += 1;
    return { key, mark: this.#named.toString(36), group, turn };
  }

  /** Removes a line that is empty or forgotten. */
  end({ turn, group }: LineName): void {
    turn.lines -= 1;
    if (turn.lines === 0) this.#turns.delete(group);
  }

  /** Removes all lines. */
  clear(): void {
    this.#turns.clear();
  }

  /** Notes that a task with these limits has started from the line. */
  had({ turn }: LineName, limits: readonly LimitRecord[]): void {
    const fair = limits.find(({ kind }) => kind === "ready");
    turn.served += 1;
    if (fair && turn.served < this.#numberOf(fair).count) return;
    turn.served = 0;
    this.#turnsHad += 1;
    const ms = this.#clock.now();
    if (this.#time.ms !== ms) this.#time = { ms, text: sequenceFloor(ms) };
    turn.after = `${this.#time.text}${TURNS_MIN + this.#turnsHad}`;
  }
}

/** The position of a line: `order`, that of its first task, or that of its last turn if later. */
export function placeOf(order: string, { mark, turn }: LineName): string {
  const level = readyLevel(order);
  const since = order.slice(level.length);
  const hadTurn = turn.after > since;
  return `${level}${hadTurn ? turn.after : since}${mark}`;
}
