/**
 * Tries every cell of the table of options: it enqueues a task in each way with each option, from
 * the definition and from the call, and compares what happens with what the table says.
 */
import { expect, test, vi } from "vitest";
import type { CheckContext } from "../../../src/diagnosis/finding.ts";
import { checkSqlCalls } from "../../../src/diagnosis/sql-calls.ts";
import { type BaseTask, declareTask, defineTask, type TaskHandle } from "../../../src/index.ts";
import { rpcTask } from "../../../src/kinds/rpc/index.ts";
import { OPTION_TABLE, optionEffectIn } from "../../../src/task/define/enqueue-options.ts";
import { type OptionRow, SETTING_TABLE } from "../../../src/task/define/option-table.ts";
import { REFUSED_CALL } from "../../../src/task/indexes/refused.ts";
import { readTask } from "../../../src/task/read/task-reader.ts";
import { isFinal } from "../../../src/task/records/state.ts";
import { HANG_MS } from "../../support/hang.ts";
import { postgresForFile } from "../../support/postgres-harness.ts";
import { type Option, PROBES, type Probe, type Seen } from "./probes.ts";
import { openShop, type Shop, SOON } from "./shop.ts";
import { go, WAYS, type Way } from "./ways.ts";

const server = postgresForFile();

const ROWS: Readonly<Record<Option, OptionRow>> = { ...OPTION_TABLE, ...SETTING_TABLE };
/** The option itself, or the one that a setting belongs to. */
const fieldOf = (option: Option) => option.split(".")[0] as string;

/** One cell, and what has become of its call. */
interface Trial {
  readonly option: Option;
  readonly from: "definition" | "call";
  readonly probe: Probe;
  readonly task: BaseTask<unknown, unknown>;
  readonly declaration: BaseTask<unknown, unknown>;
  readonly notes: string[];
  parent?: TaskHandle;
  refusal?: string;
  seen?: Seen;
  /** The option applied before any worker could take the task. */
  wasEarly?: boolean;
}

let types = 0;

function trialOf(way: Way, option: Option, from: Trial["from"]): Trial {
  const probe = PROBES[option];
  const notes: string[] = [];
  types += 1;
  // A process warns once for each type, so each cell has its own.
  const isIsolated = from === "definition" && option === "isolate";
  // The ways run at once, and hear each other's warnings. Only a chunk warns of an isolated task.
  const isolatedName = way.defined === "chunk" ? "unchunkable" : "threaded";
  const name = isIsolated ? isolatedName : `type-${types}-x`;
  const value = probe.defined ?? probe.given;
  const own = from === "definition" && { ...probe.needs, [fieldOf(option)]: value };
  const run = (_input: unknown, ctx: Parameters<NonNullable<Probe["run"]>>[0]) => {
    notes.push("called");
    // A task is kept while it has a signal that nobody has read.
    if (option === "retention" && way.given === "start") return ctx.waitFor(go);
    return probe.run?.(ctx, notes);
  };
  if (option === "whileDrained") {
    const task = rpcTask({ name, ...own, agent: "nobody", method: "reboot" }) as Trial["task"];
    return { option, from, probe, notes, task, declaration: task };
  }
  const declaration = declareTask<unknown>({ name, ...own });
  return { option, from, probe, notes, task: defineTask({ name, ...own, run }), declaration };
}

function trialsOf(way: Way): Trial[] {
  const options = Object.keys(ROWS) as Option[];
  // The other options of a canvas are its own, and `delay` takes them as for any task.
  const given = options.filter((of) => way.given !== "canvas" || ROWS[of].reaches.parts);
  const defined = options.filter((of) => ROWS[of].defined !== "refuses");
  return [
    ...defined.map((option) => trialOf(way, option, "definition")),
    ...given.map((option) => trialOf(way, option, "call")),
  ];
}

async function call(shop: Shop, way: Way, trial: Trial): Promise<void> {
  const { option, from, probe, task, notes } = trial;
  const enqueue = (options: object, flags: readonly string[] = []) =>
    way.enqueue({ shop, task, input: { key: "new" }, options, flags });
  const inTransaction = async (tx: object) => {
    const isWritten = "select pg_current_xact_id_if_assigned() as id";
    const inner = { ...shop, commit: <T>(work: (own: never) => T) => work(tx as never) } as Shop;
    await way.enqueue({ shop: inner, task, input: {}, options: { tx }, flags: [] });
    if ((await shop.sql(isWritten))[0]?.id) notes.push("written");
  };
  const takesObjects = !way.isText && !["step", "change"].includes(way.given);
  try {
    const answer = await (from === "definition"
      ? enqueue({})
      : option === "tx" && takesObjects
        ? shop.commit(inTransaction)
        : enqueue(
            { ...(way.given !== "change" && probe.needs), [fieldOf(option)]: probe.given },
            probe.flags,
          ));
    if (["step", "canvas"].includes(way.given)) trial.parent = answer as TaskHandle;
  } catch (error) {
    trial.refusal = String(error);
  }
}

/** Reads the task of each trial, and notes the refusals of steps. */
async function look({ app }: Shop, trials: readonly Trial[]): Promise<void> {
  const { items } = await app.tasks.list({ limit: 1_000 });
  for (const trial of trials) {
    const view = items.find(({ name }) => name === trial.task.name);
    const parent = items.find(({ id }) => id === trial.parent?.id);
    if (!view && parent?.error) trial.refusal = parent.error.message;
    const { view: field } = ROWS[trial.option].reaches;
    const spec = view && !field ? (await readTask(app.store, view.id))?.spec : undefined;
    trial.seen = { view, spec, shown: field && view?.[field], notes: trial.notes };
  }
}

/** Waits until `isDone` holds for each trial that was not refused. */
function until(shop: Shop, trials: readonly Trial[], isDone: (trial: Trial) => unknown) {
  const open = async () => {
    await look(shop, trials);
    return trials.filter((each) => !each.refusal && !isDone(each)).map(labelOf);
  };
  return vi.waitFor(async () => expect(await open()).toEqual([]), SOON);
}

const labelOf = ({ option, from }: Trial) => `${option} of the ${from}`;
const applies = ({ probe, seen }: Trial) => probe.applies(seen as Seen);

function hasSettled(trial: Trial): boolean {
  const view = trial.seen?.view;
  if (trial.probe.waits || !view) return applies(trial);
  // A top-level task without retention is removed soon after its end.
  return isFinal(view.state) && (trial.option !== "retention" || view.parent !== undefined);
}

function observed(trial: Trial, said: readonly string[]): string {
  const { option, refusal, task, probe } = trial;
  const namesOption = (text: string) =>
    new RegExp(`\\b${fieldOf(option)}d?\\b`).test(
      text.replace(/(Known options|Use one of).*/is, ""),
    );
  if (refusal) return namesOption(refusal) ? "refuses" : `fails: ${refusal}`;
  const isWarned = said.some((text) => text.includes(task.name) && namesOption(text));
  if (!applies(trial)) return isWarned ? "warns" : "ignores";
  if (isWarned) return "warns, although it applies";
  return trial.wasEarly || probe.showsLate ? "yes" : "late";
}

function promised(way: Way, trial: Trial): string {
  const row = ROWS[trial.option];
  if (trial.from === "call") {
    const isTaken =
      way.given === "canvas" || (row.given[way.given] && (!way.isSql || row.given.remote));
    const needsOwnTask =
      way.defined === "chunk" && optionEffectIn(row, "chunk") === "refuses:shared";
    return isTaken && !needsOwnTask ? "yes" : "refuses";
  }
  const cell = way.defined === "delay" ? "yes" : (optionEffectIn(row, way.defined) as string);
  // A process that happens to have the definition may apply it sooner than the table promises.
  return cell === "late" && trial.wasEarly ? "yes" : (cell.split(":")[0] as string);
}

test("matrix: the ways cover every call of the table", () => {
  const calls = new Set(WAYS.map(({ given }) => given).filter((given) => given !== "canvas"));
  expect([...calls].sort()).toEqual(Object.keys(OPTION_TABLE.queue.given).sort());
});

test.concurrent.for(WAYS)(
  "matrix: $name does with each option what the table says",
  { timeout: 2 * HANG_MS },
  async (way) => {
    const trials = trialsOf(way);
    const tasks = trials.map(({ task }) => task);
    const declared = way.declares ? trials.map(({ declaration }) => declaration) : [];
    await using shop = await openShop(server().url, tasks, declared);
    for (const trial of trials) await call(shop, way, trial);
    await until(shop, trials, ({ seen }) => seen?.view);
    for (const trial of trials) trial.wasEarly = !trial.refusal && applies(trial);
    await shop.work();
    await until(shop, trials, hasSettled);
    const findings = await checkSqlCalls({
      store: shop.app.store,
      now: Date.now(),
    } as CheckContext);
    const said = [...shop.said, ...findings.map(({ message }) => message)];
    const wrong = trials.flatMap((trial) => {
      const [got, expected] = [observed(trial, said), promised(way, trial)];
      const warnings = said.filter((text) => text.includes(trial.task.name));
      return got === expected ? [] : [{ cell: labelOf(trial), got, expected, warnings }];
    });
    expect(wrong, JSON.stringify(wrong)).toEqual([]);
  },
);

/** Inputs that JSON or a database could change. The first ones can be written as JSON text. */
const TEXT_VALUES: Readonly<Record<string, unknown>> = {
  nothing: undefined,
  null: null,
  "an empty text": "",
  "a NUL character": "a\u0000b",
  "half a surrogate pair": "a\ud800b",
  "the largest exact integer": Number.MAX_SAFE_INTEGER,
  "a tiny fraction": 5e-324,
  "a list": [false, 0, [null]],
  "the key __proto__": JSON.parse('{"__proto__":{"admin":true}}'),
};
const VALUES: Readonly<Record<string, unknown>> = {
  ...TEXT_VALUES,
  "a date": new Date(0),
  "undefined within": { field: undefined, list: [undefined] },
  NaN: Number.NaN,
  "a bigint": 1n,
  "a map": new Map([[1, 2]]),
};

/** What the handler gets for each value: its JSON in a list, or that it was refused. */
async function arrivals(way: Way): Promise<Record<string, string>> {
  const got: Record<string, string> = {};
  const values = Object.entries(way.isText ? TEXT_VALUES : VALUES);
  const runs = values.map(([label], index) => ({
    name: `value-${index}`,
    run: (input: unknown) => {
      got[label] = input === undefined ? "undefined" : `${typeof input} ${JSON.stringify(input)}`;
    },
  }));
  const tasks = runs.map((each) => defineTask(each));
  const declared = way.declares ? runs.map(({ name }) => declareTask({ name })) : [];
  await using shop = await openShop(server().url, tasks, declared);
  for (const [index, [label, input]] of values.entries()) {
    const task = tasks[index] as Trial["task"];
    const refused = () => {
      got[label] ??= "refused";
    };
    const answer = await way.enqueue({ shop, task, input, options: {}, flags: [] }).catch(refused);
    if (way.given === "step") (answer as TaskHandle).result().catch(refused);
    // The task that was to be changed still has its first input.
    if (way.given === "change" && got[label]) await shop.app.tasks.cancelMany({ name: task.name });
  }
  await shop.work();
  const arrived = async () => {
    const { items } = await shop.app.tasks.list({ state: "failed" });
    for (const failed of items) {
      // A refused signalOrStart becomes a task whose input describes the call.
      const { name } = failed.name === REFUSED_CALL ? Object(failed.input) : failed;
      const label = values[runs.findIndex((each) => each.name === name)]?.[0];
      if (label) got[label] ??= "refused";
    }
    return Object.keys(got).sort();
  };
  const all = values.map(([label]) => label).sort();
  await vi.waitFor(async () => expect(await arrived()).toEqual(all), SOON);
  return { ...got };
}

let ofDelay: Promise<Record<string, string>> | undefined;

test.concurrent.for(WAYS.slice(1))("matrix: $name passes odd values as delay does", async (way) => {
  ofDelay ??= arrivals(WAYS[0] as Way);
  const control = await ofDelay;
  expect(control).toMatchObject({
    nothing: "undefined",
    null: "object null",
    "a bigint": "refused",
  });
  // The type jsonb cannot hold these, so PostgreSQL refuses them.
  const jsonb = way.isSql && { "a NUL character": "refused", "half a surrogate pair": "refused" };
  // Only a handler may pass NaN. It arrives as a number, whose JSON is null.
  const nan = way.name.startsWith("ctx.") && { NaN: "number null" };
  expect({ ...control, ...jsonb, ...nan }).toMatchObject(await arrivals(way));
});
