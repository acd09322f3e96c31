/** A codec that is slow and fails while faults happen, and the oracle's view of what it stores. */
import { systemClock } from "../../src/base/time/clock.ts";
import { encodeJson } from "../../src/base/values/json.ts";
import type { WatchBatch, WatchEvent } from "../../src/store/store.ts";
import type { Codec } from "../../src/task/codec/codec.ts";
import { Coder } from "../../src/task/codec/coder.ts";
import { userRecordIn } from "../../src/task/codec/user-fields.ts";
import type { SimLife } from "./actor.ts";

const SLOW_RATE = 0.2;
const SLOW_MS_MAX = 20;
const FAILURE_RATE = 0.02;
/** What the simulation puts into its inputs, results, reports, logs and errors. */
const USER_DATA = /"n":\d|"(?:result|detail)":\{"fence"|"(?!waitsFor)\w+":"[^"]*fence=\d/;

const reversed = (bytes: Uint8Array) => bytes.toReversed();
const oracleCoder = new Coder({ decode: reversed }, systemClock);

/** The codec of one process. */
export function codecFor({ clock, random }: SimLife, hasFaults: () => boolean): Codec {
  const convert = (bytes: Uint8Array) => {
    if (!hasFaults() || random.next() >= SLOW_RATE) return reversed(bytes);
    return clock.sleep(random.next() * SLOW_MS_MAX).then(() => reversed(bytes));
  };
  const encode = (bytes: Uint8Array) => {
    if (hasFaults() && random.next() < FAILURE_RATE) throw new Error("The key service is down.");
    return convert(bytes);
  };
  return { encode, decode: convert };
}

/** The keys under which a revision has stored plain user data. */
export function plainKeysIn({ events }: WatchBatch): string[] {
  const isPlain = (event: WatchEvent) =>
    event.type === "put" && USER_DATA.test(Buffer.from(event.entry.value).toString());
  return events.filter(isPlain).map(({ key }) => key);
}

/** A revision as it would be without a codec, so that all invariants apply unchanged. */
export function decodedBatch({ revision, events }: WatchBatch): WatchBatch {
  const decoded = events.map((event) => {
    const found = event.type === "put" && userRecordIn(event.key, event.entry.value);
    if (!found) return event;
    void oracleCoder.decodeFields(found.fields);
    return { ...event, entry: { ...event.entry, value: encodeJson(found.record) } };
  });
  return { revision, events: decoded };
}
