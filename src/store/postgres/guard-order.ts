/**
 * Orders the guards of a commit so that the server looks up each key once, not once for each guard
 * and write. The order is only a hint: every part keeps all of its guards, so the SQL functions of
 * any release come to the same result.
 */
import { type Guard, isSameGuard, type Part } from "../part.ts";

/** A guard and the number of its part. */
interface PartGuard {
  readonly part: number;
  /** `undefined` fills a position. It is sent as "the key NULL is absent", which always holds. */
  readonly guard: Guard | undefined;
}

/** All guards of a commit. */
interface Arranged {
  /** Each at the position of the write of its key, if its part has one. */
  readonly distinct: PartGuard[];
  /** Equal to one of `distinct`, such as the guard on the worker's key that every take has. */
  readonly repeats: readonly PartGuard[];
}

const GAP: PartGuard = { part: 0, guard: undefined };

/** Arranges the guards of valid parts. The writes keep their order, which is that of the events. */
export function arrangeGuards(parts: readonly Part[]): Arranged {
  const atWrites: (PartGuard | undefined)[] = [];
  const others: PartGuard[] = [];
  const repeats: PartGuard[] = [];
  const seen = new Map<string, Guard>();
  for (const [part, { guards, writes }] of parts.entries()) {
    const first = atWrites.length;
    for (const _write of writes) atWrites.push(undefined);
    for (const guard of guards) {
      const at = writes.findIndex(({ key }) => key === guard.key);
      if (at !== -1 && !atWrites[first + at]) atWrites[first + at] = { part, guard };
      else if (isSameGuard(guard, seen.get(guard.key))) repeats.push({ part, guard });
      else {
        seen.set(guard.key, guard);
        others.push({ part, guard });
      }
    }
  }
  const filled = atWrites.map((atWrite) => atWrite ?? others.pop() ?? GAP);
  return { distinct: filled.concat(others), repeats };
}
