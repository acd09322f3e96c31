/** Arithmetic on periods of time. */

/** The end of what has not ended. */
export const NEVER: number = Number.POSITIVE_INFINITY;

/** A period of time. */
export interface Span {
  readonly from: number;
  until: number;
}

/** Whether two spans have a moment in common. */
export function overlaps(one: Span, other: Span): boolean {
  return one.from <= other.until && other.from <= one.until;
}

/** Whether a span has begun and not yet ended. */
export function covers({ from, until }: Span, at: number): boolean {
  return from <= at && at < until;
}

/** The span with a later end. */
export function extended({ from, until }: Span, ms: number): Span {
  return { from, until: until + ms };
}

/** The parts of `whole` outside of all `holes`, in order. */
export function without(whole: Span, holes: readonly Span[]): Span[] {
  const parts: Span[] = [];
  let { from } = whole;
  for (const hole of holes.filter((each) => overlaps(each, whole)).sort(byStart)) {
    if (hole.from > from) parts.push({ from, until: hole.from });
    from = Math.max(from, hole.until);
  }
  return from < whole.until ? [...parts, { from, until: whole.until }] : parts;
}

/** The parts of `spans` that lie in `frame`. */
export function within(frame: Span, spans: readonly Span[]): Span[] {
  return spans
    .filter((each) => overlaps(each, frame))
    .map(({ from, until }) => ({
      from: Math.max(from, frame.from),
      until: Math.min(until, frame.until),
    }));
}

/** When at least `count` of the spans last. With 1, that is their union. */
export function atLeast(count: number, spans: readonly Span[]): Span[] {
  const edges = spans.flatMap(({ from, until }) => [
    { at: from, change: 1 },
    { at: until, change: -1 },
  ]);
  const found: Span[] = [];
  let [open, from] = [0, 0];
  for (const { at, change } of edges.sort((a, b) => a.at - b.at || b.change - a.change)) {
    open += change;
    if (change > 0 && open === count) from = at;
    if (change < 0 && open === count - 1) found.push({ from, until: at });
  }
  return found;
}

/** The length of the longest span; 0 if there is none. */
export function longest(spans: readonly Span[]): number {
  return Math.max(0, ...spans.map(({ from, until }) => until - from));
}

/** Sorts spans by their beginning. */
export function byStart(one: Span, other: Span): number {
  return one.from - other.from;
}

/** A time for a finding, as the trace shows it. */
export function timeText(ms: number): string {
  return ms.toFixed(0);
}
