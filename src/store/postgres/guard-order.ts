/**
 * Orders the guards of a commit before it is sent to PostgreSQL, to save the server look-ups.
 *
 * The server gets all guards as one array and all writes as another. If a guard and a write at the
 * same index have the same key, it looks that key up only once. For example, with the writes
 * `[a, b]`, the guards `[b, c]` are sent as `[c, b]`.
 *
 * The order affects only speed. Every part keeps all of its guards, so the SQL functions of any
 * release come to the same result.
 */
import { type Guard, isSameGuard, type Part } from "../part.ts";

interface PartGuard {
  readonly part: number;
  /** `undefined` is padding. It is sent as "the key NULL is absent", which always holds. */
  readonly guard: Guard | undefined;
}

interface Arranged {
  /** Each guard is at the index of the write of its key, if its part has such a write. */
  readonly distinct: PartGuard[];
  /** Guards that equal one in `distinct`, as when each take of a commit guards the worker's key. */
  readonly repeats: readonly PartGuard[];
}

const PADDING: PartGuard = { part: 0, guard: undefined };

/** Arranges the guards. The writes keep their order, because watches report them in that order. */
export function arrangeGuards(parts: readonly Part[]): Arranged {
  const guardByWriteIndex: (PartGuard | undefined)[] = [];
  const others: PartGuard[] = [];
  const repeats: PartGuard[] = [];
  const otherByKey = new Map<string, Guard>();
  for (const [part, { guards, writes }] of parts.entries()) {
    const first = guardByWriteIndex.length;
    for (const _write of writes) guardByWriteIndex.push(undefined);
    for (const guard of guards) {
      const at = writes.findIndex(({ key }) => key === guard.key);
      if (at !== -1 && !guardByWriteIndex[first + at])
        guardByWriteIndex[first + at] = { part, guard };
      else if (isSameGuard(guard, otherByKey.get(guard.key))) repeats.push({ part, guard });
      else {
        otherByKey.set(guard.key, guard);
        others.push({ part, guard });
      }
    }
  }
  // A write without a guard of its own leaves an index free, which any other guard can use.
  const filled = guardByWriteIndex.map((atWrite) => atWrite ?? others.pop() ?? PADDING);
  return { distinct: filled.concat(others), repeats };
}
