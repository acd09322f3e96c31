import { incrementBase32, ulid } from "ulid";
import type { Random } from "../values/random.ts";
import { CLOCKS_APART_MS, type Clock } from "./clock.ts";

/**
 * Makes ids of 26 characters that sort by time; ids of one source sort in creation order. Ids for
 * which `isWanted` returns false are skipped.
 */
export type IdSource = (isWanted?: (id: string) => boolean) => string;

/**
 * A source of ULIDs (https://github.com/ulid/spec) with injected clock and randomness. Within one
 * millisecond, or when the clock goes back a little, the random part counts up instead.
 *
 * When the clock goes back by more than clocks usually differ, it was ahead before. Ids then follow
 * it back; otherwise new ones would sort after everything that other hosts create until then.
 */
export function createIdSource(clock: Pick<Clock, "now">, random: Random): IdSource {
  let latest = 0;
  let id = "";
  return (isWanted = () => true) => {
    const now = clock.now();
    if (now > latest || now < latest - CLOCKS_APART_MS) {
      latest = now;
      id = ulid(now, () => random.next());
    } else id = incrementBase32(id);
    while (!isWanted(id)) id = incrementBase32(id);
    return id;
  };
}
