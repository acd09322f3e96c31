import { del, put } from "../src/store/part.ts";
import { type KeyRange, pagesOf, prefixRange } from "../src/store/range.ts";
import type { Store } from "../src/store/store.ts";
import { StoreError } from "../src/store/store-errors.ts";
import { AGENTS } from "./actors/agents.ts";
import type { Fault } from "./targets/target.ts";

/** Part of every key at which a run puts a damaged record. */
const MARK = "damaged-";

/** Keys in the ranges that workers, Beat and clients read. */
const KEYS: readonly ((n: number) => string)[] = [
  (n) => `ready/a/${n % 8}/0${MARK}${n}`,
  (n) => `ready/b/${n % 8}/9${MARK}${n}`,
  (n) => `task/${MARK}${n}#spec`,
  (n) => `task/${MARK}${n}#state`,
  (n) => `task/${MARK}${n}#progress`,
  (n) => `task/${MARK}${n}#cancel`,
  (n) => `task/${MARK}${n}#attempt-00`,
  (n) => `log/${MARK}${n}#0`,
  (n) => `due/202001010000/1577836800000/${MARK}${n}`,
  (n) => `deadline/202001010000/1577836800000/${MARK}${n}`,
  (n) => `expire/202001010000/${MARK}${n}`,
  (n) => `failed/a/1577836800000/${MARK}${n}`,
  (n) => `by/succeeded/a/plain/8422163199999/#${MARK}${n}`,
  (n) => `lane/${MARK}${n}`,
  (n) => `hand/${MARK}${n}/90000000`,
  (n) => `signal/${MARK}${n}/${MARK}${n}`,
  (n) => `worker/${MARK}${n}`,
  (n) => `agent/${MARK}${n}`,
  (n) => `call/${AGENTS[0]}/9${"0".repeat(26)}/${MARK}${n}`,
  (n) => `accepted/${AGENTS[0]}/${MARK}${n}`,
  (n) => `restart/${AGENTS[0]}/${MARK}${n}`,
  (n) => `beat/${MARK}${n}`,
  (n) => `queue/${MARK}${n}`,
  (n) => `schedule/${MARK}${n}`,
  (n) => `unique/plain/${MARK}${n}`,
  (n) => `throttle/plain/${MARK}${n}`,
  (n) => `debounce/plain/${MARK}${n}`,
];

const VALUES: readonly Buffer[] = [
  "",
  "garbage",
  '{"v":1,"id":"a',
  "[1]",
  "null",
  "{}",
  '{"v":2,"id":"a","name":"plain"}',
  '{"v":1,"id":7,"name":[],"state":{},"queues":[],"host":0}',
  '{"v":1,"id":"a","name":"plain","__proto__":{"attempt":1}}',
  "\xff\xfe",
].map((text) => Buffer.from(text, "latin1"));

/** A key below `prefix` that the recorder and the checks ignore. */
export function damagedKey(prefix: string, n: number): string {
  return `${prefix}${MARK}${n}`;
}

/** Whether a key was made by {@link damagedKey}. */
export function isDamaged(key: string): boolean {
  return key.includes(MARK);
}

/** Deletes the damaged records in a range, or all of them, as an operator would. */
export async function deleteDamaged(
  store: Store,
  range: KeyRange = prefixRange(""),
): Promise<void> {
  for await (const { entries } of pagesOf(store, range)) {
    const damaged = entries.filter(({ key }) => isDamaged(key));
    await Promise.all(damaged.map(({ key }) => store.commit([{ guards: [], writes: [del(key)] }])));
  }
}

/** Puts one damaged record in each range, among the real ones. They stay there. */
export function recordFaults(store: Store): Fault[] {
  let count = 0;
  return [
    {
      kind: "records damaged",
      begin: async ({ chance }) => {
        count += 1;
        const writes = KEYS.map((keyOf) => put(keyOf(count), chance.pick(VALUES)));
        const heal = async () => {};
        try {
          await store.commit([{ guards: [], writes }]);
        } catch (error) {
          if (!(error instanceof StoreError)) throw error;
        }
        return { what: `${writes.length} keys`, heal };
      },
    },
  ];
}
