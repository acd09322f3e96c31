/** For each option, a value and the way to tell that it applies. */
import { aborted } from "../../../src/base/async/aborted.ts";
import type { TaskContext, TaskView } from "../../../src/index.ts";
import type { OPTION_TABLE } from "../../../src/task/define/enqueue-options.ts";
import type { SETTING_TABLE } from "../../../src/task/define/option-table.ts";
import type { SpecRecord } from "../../../src/task/records/records.ts";
import { compiledProgram } from "../../support/compiled-program.ts";

/** A task as it is now. */
export interface Seen {
  /** Both are absent if it was removed. */
  readonly view: TaskView | undefined;
  readonly spec: SpecRecord | undefined;
  /** The field of the view that the table names for the option. */
  readonly shown: unknown;
  /** What its handler has noted. */
  readonly notes: readonly string[];
}

export interface Probe {
  /** The value for a call. */
  readonly given: unknown;
  /** The value for a definition. Default: the same. */
  readonly defined?: unknown;
  readonly flags: readonly string[];
  /** An option without which it is not allowed. */
  readonly needs?: { readonly when: "idle" };
  /** Its effect shows only when the task runs. */
  readonly showsLate?: true;
  /** The task does not end during the test. */
  readonly waits?: true;
  /** The handler, after it has noted "called". */
  run?(ctx: TaskContext, notes: string[]): unknown;
  applies(seen: Seen): boolean;
}

const key = (input: { readonly key: string }) => input.key;
const LATER = new Date(Date.now() + 3_600_000).toISOString();
const is = (value: unknown) => (seen: Seen) => JSON.stringify(seen.shown) === JSON.stringify(value);
const isInAnHour = ({ shown }: Seen) => Math.abs(Number(shown) - Date.parse(LATER)) < 1_200_000;
const hasNewKey = ({ shown }: Seen) => Object(shown).key === "new";

export type Option = keyof typeof OPTION_TABLE | keyof typeof SETTING_TABLE;

/** A new option does not compile without its probe. Every input is `{ key: "new" }`. */
export const PROBES: Readonly<Record<Option, Probe>> = {
  queue: { given: "other", flags: ["--queue", "other"], applies: is("other") },
  priority: { given: 8, flags: ["--priority", "8"], applies: is(8) },
  headers: { given: { a: "b" }, flags: ["--header", "a=b"], applies: is({ a: "b" }) },
  tags: {
    ...{ given: ["new"], defined: (input: never) => [key(input)], flags: ["--tag", "new"] },
    applies: is(["new"]),
  },
  totalTimeout: { given: "1h", flags: ["--total-timeout", "1h"], applies: isInAnHour },
  warnAfter: {
    ...{ given: "1h", flags: ["--warn-after", "1h"] },
    applies: ({ spec }) => spec?.warnMs === 3_600_000,
  },
  when: { given: "idle", flags: ["--when", "idle"], applies: is("idle") },
  preempt: {
    ...{ given: true, needs: { when: "idle" }, flags: ["--when", "idle", "--preempt"] },
    applies: is(true),
  },
  atMostOnce: { given: true, flags: ["--at-most-once"], applies: is(true) },
  // The task calls an agent that does not exist.
  whileDrained: { given: true, flags: ["--while-drained"], waits: true, applies: is(true) },
  timeout: {
    ...{ given: "100ms", flags: ["--timeout", "100ms"], showsLate: true },
    run: (ctx, notes) => aborted(ctx.signal).then(() => notes.push("aborted")),
    applies: ({ notes }) => notes.includes("aborted"),
  },
  retry: {
    ...{ given: { attempts: 2, delay: 0 }, flags: ["--attempts", "2"], showsLate: true },
    run: (_ctx, notes) => notes.length > 1 || Promise.reject(new Error("Not yet.")),
    applies: ({ notes }) => notes.length === 2,
  },
  retention: {
    ...{ given: { succeeded: 0 }, flags: ["--retention", "0"], showsLate: true },
    applies: ({ notes, view }) => notes.length > 0 && view === undefined,
  },
  expiresIn: { given: "1h", flags: ["--expires-in", "1h"], applies: isInAnHour },
  unique: { given: "new", defined: key, flags: ["--unique", "new"], applies: is("new") },
  "unique.replace": {
    ...{ given: { key: "new", replace: true }, defined: { key, replace: true } },
    flags: ["--unique", "new", "--replace"],
    applies: ({ spec }) => spec?.replace?.key === "new",
  },
  throttle: {
    ...{ given: { key: "new", per: "1h" }, defined: { key, per: "1h" } },
    ...{ flags: ["--throttle", "new"], applies: hasNewKey },
  },
  debounce: {
    ...{ given: { key: "new", wait: "10ms" }, defined: { key, wait: "10ms" } },
    ...{ flags: ["--debounce", "new"], applies: hasNewKey },
  },
  limit: {
    ...{ given: { running: 1, key: "new" }, defined: { running: 1, key }, flags: ["--limit", "1"] },
    applies: ({ spec }) => spec?.limits?.[0]?.key === "new",
  },
  isolate: {
    given: { kind: "thread", module: compiledProgram(new URL("./isolated.ts", import.meta.url)) },
    ...{ flags: ["--isolate", "thread"], showsLate: true },
    applies: ({ view }) => view?.result === "in a thread",
  },
  onFailed: {
    ...{ given: true, defined: () => {}, flags: ["--onFailed"], showsLate: true },
    run: () => Promise.reject(new Error("For good.")),
    applies: ({ shown }) => shown !== undefined,
  },
  idPrefix: {
    ...{ given: "p/", flags: ["--id-prefix", "p/"] },
    applies: ({ shown }) => String(shown).startsWith("p/"),
  },
  id: { given: "mine", flags: ["--id", "mine"], applies: is("mine") },
  in: { given: "1h", flags: ["--in", "1h"], waits: true, applies: isInAnHour },
  at: { given: LATER, flags: ["--at", LATER], waits: true, applies: is(LATER) },
  expiresAt: { given: LATER, flags: ["--expires-at", LATER], applies: is(LATER) },
  // It only silences a warning, which `test/features/tasks/by-name.test.ts` shows.
  allowPlain: { given: true, flags: ["--allow-plain"], applies: ({ view }) => view !== undefined },
  // The test passes a transaction, and notes whether the call has written to it.
  tx: { given: {}, flags: ["--tx"], applies: ({ notes }) => notes.includes("written") },
};
