import { OrderedMap } from "../../../store/memory/ordered-map.ts";
import { prefixRange } from "../../../store/range.ts";
import type { LineName } from "./line-turns.ts";

/** The first task of each keyed line by priority and age, including blocked and far lines. */
export class LineAges {
  readonly #orders = new OrderedMap<true>();
  /** By the mark of the line. */
  readonly #ofLines = new Map<string, string>();

  /** Notes the position of a line's first task. */
  set(line: LineName, headOrder: string): void {
    const order = `${headOrder}${line.mark}`;
    const known = this.#ofLines.get(line.mark);
    if (order === known) return;
    if (known !== undefined) this.#orders.delete(known);
    this.#orders.set(order, true);
    this.#ofLines.set(line.mark, order);
  }

  /** Notes a new task of a line, which may be its first. */
  add(line: LineName, order: string): void {
    const known = this.#ofLines.get(line.mark);
    if (known === undefined || order < known) this.set(line, order);
  }

  delete({ mark }: LineName): void {
    const known = this.#ofLines.get(mark);
    if (known !== undefined) this.#orders.delete(known);
    this.#ofLines.delete(mark);
  }

  /** The position of the oldest task of this level. */
  oldestIn(level: string): string | undefined {
    const [first] = this.#orders.within(prefixRange(level));
    return first?.[0];
  }
}
