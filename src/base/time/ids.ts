import { encodeTime, incrementBase32, TIME_LEN, ulid } from "ulid";
import type { Random } from "../values/random.ts";
import { CLOCKS_APART_MS, type Clock } from "./clock.ts";

/**
 * Makes ids of 26 characters that sort by time; ids of one source sort in creation order.
 *
 * If `isWanted` is given, the source counts up until it accepts an id. It gets each candidate in
 * two pieces: the first 25 characters (`stem`), and the last one.
 */
export type IdSource = (isWanted?: (stem: string, last: string) => boolean) => string;

const DIGITS = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";

/** The first 10 characters of every id that is generated at the time `ms`. */
export function idPrefixAt(ms: number): string {
  return encodeTime(Math.max(0, Math.floor(ms)), TIME_LEN);
}

/**
 * A source of ULIDs (https://github.com/ulid/spec) with injected clock and randomness. Within one
 * millisecond, or when the clock goes back a little, the random part counts up instead.
 *
 * When the clock goes back by more than clocks usually differ, it was ahead before. Ids then follow
 * it back; otherwise new ones would sort after everything that other hosts create until then.
 */
export function createIdSource(clock: Pick<Clock, "now">, random: Random): IdSource {
  let latest = Number.NEGATIVE_INFINITY;
  // All but the last character, kept separately because 32 ids in a row share it.
  let stem = "";
  let last = DIGITS.length - 1;
  const countUp = () => {
    last = (last + 1) % DIGITS.length;
    if (last === 0) stem = incrementBase32(stem);
  };
  return (isWanted) => {
    const now = Math.max(0, Math.floor(clock.now()));
    if (now > latest || now < latest - CLOCKS_APART_MS) {
      latest = now;
      // `ulid` would replace a time of 0 by the real time.
      const id = idPrefixAt(now) + ulid(1, () => random.next()).slice(TIME_LEN);
      stem = id.slice(0, -1);
      last = DIGITS.indexOf(id.slice(-1));
    } else countUp();
    while (isWanted?.(stem, DIGITS.charAt(last)) === false) countUp();
    return stem + DIGITS.charAt(last);
  };
}
