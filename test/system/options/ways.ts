/** Every way to enqueue, with the columns of the table of options that describe it. */
import { group } from "../../../src/canvas/index.ts";
import { type BaseTask, type DelayOptions, defineSignal } from "../../../src/index.ts";
import type { OptionCall, StepUse, TopLevelUse } from "../../../src/task/define/option-table.ts";
import { withinAt } from "../../features/cli/within.ts";
import { FLOWS, type Shop } from "./shop.ts";

/** One call. */
export interface Call {
  readonly shop: Shop;
  readonly task: BaseTask<unknown, unknown>;
  readonly input: unknown;
  readonly options: DelayOptions;
  /** The same options for the command line. */
  readonly flags: readonly string[];
}

export interface Way {
  readonly name: string;
  /** Its column for the options of a call; a canvas has `reaches.parts` instead. */
  readonly given: OptionCall | "canvas";
  /** Its column for the options of a definition; `delay` applies all of them. */
  readonly defined: TopLevelUse | StepUse | "delay";
  /** It takes its input as JSON text. */
  readonly isText?: true;
  /** It calls a function in SQL. */
  readonly isSql?: true;
  /** Its producer lists declarations. */
  readonly declares?: true;
  /** For a step, resolves to its workflow. */
  enqueue(call: Call): Promise<unknown>;
}

export const go = defineSignal("go");
const json = (value: unknown) => (value === undefined ? null : JSON.stringify(value));

async function schedule({ task, input, options }: Call, app: Shop["app"]): Promise<void> {
  await app.schedules.create(task.name, { task: task.name, input, every: "365d", ...options });
  await app.schedules.trigger(task.name);
}

async function command({ shop, task, input, flags }: Call): Promise<void> {
  const given = input === undefined ? [] : ["--input", JSON.stringify(input)];
  const { code, stderr } = await withinAt(shop.store, "enqueue", task.name, ...given, ...flags);
  if (code !== 0) throw new Error(stderr);
  shop.said.push(stderr);
}

/** An input that is about to be replaced. A retry with `undefined` keeps the input. */
const before = (input: unknown) => (input === undefined ? undefined : { key: "old" });

/** A step is given every option, also those that its types refuse. */
const ofStep = ({ options }: Call): object => options;

type Column = Way["defined"];

/** A new column of the table does not compile without a way that tries it. */
const BY_COLUMN: Readonly<
  Record<Column, readonly [Omit<Way, "defined">, ...Omit<Way, "defined">[]]>
> = {
  delay: [
    { name: "delay", given: "delay", enqueue: (c) => c.task.delay(c.input, c.options) },
    { name: "delayMany", given: "delay", enqueue: (c) => c.task.delayMany([c.input], c.options) },
    {
      name: "delay with tx",
      given: "delay",
      enqueue: (c) => c.shop.commit((tx) => c.task.delay(c.input, { tx, ...c.options })),
    },
    {
      ...{ name: "a declaration", given: "delay", declares: true },
      enqueue: (c) => c.shop.producer.tasks.enqueue(c.task.name, c.input, c.options),
    },
    {
      ...{ name: "HTTP", given: "remote", isText: true },
      enqueue: ({ shop, task: { name }, input, options }) =>
        shop.http(shop.app, "tasks.enqueue", { name, input, ...options }),
    },
  ],
  start: [
    {
      ...{ name: "signalOrStart", given: "start" },
      enqueue: ({ task, input, options }) =>
        task.signalOrStart(input, go, undefined, { ...options, id: options.id ?? task.name }),
    },
  ],
  schedule: [{ name: "a schedule", given: "schedule", enqueue: (c) => schedule(c, c.shop.app) }],
  byName: [
    {
      ...{ name: "an app by name", given: "delay" },
      enqueue: (c) => c.shop.producer.tasks.enqueue(c.task.name, c.input, c.options),
    },
    { name: "the command line", given: "cli", isText: true, enqueue: command },
    {
      ...{ name: "HTTP by name", given: "remote", isText: true },
      enqueue: ({ shop, task: { name }, input, options }) =>
        shop.http(shop.producer, "tasks.enqueue", { name, input, ...options }),
    },
    {
      ...{ name: "SQL", given: "remote", isText: true, isSql: true },
      enqueue: ({ shop, task, input, options }) =>
        shop.sql("select etask.enqueue($1, $2, $3)", task.name, json(input), json(options)),
    },
    {
      ...{ name: "signal_or_start in SQL", given: "start", isText: true, isSql: true },
      enqueue: ({ shop, task: { name }, input, options }) => {
        const values = [name, json(input), json({ id: name, ...options })];
        return shop.sql("select etask.signal_or_start($1, $2, 'go', null, $3)", ...values);
      },
    },
    { name: "a schedule by name", given: "schedule", enqueue: (c) => schedule(c, c.shop.producer) },
  ],
  run: [
    {
      ...{ name: "ctx.run", given: "step" },
      enqueue: (c) => c.shop.flow((ctx) => ctx.run(c.task, c.input, ofStep(c))),
    },
    {
      ...{ name: "ctx.map", given: "step" },
      enqueue: (c) => c.shop.flow((ctx) => ctx.map(c.task, [c.input], ofStep(c))),
    },
  ],
  chunk: [
    {
      ...{ name: "ctx.map with chunk", given: "step" },
      enqueue: (c) => c.shop.flow((ctx) => ctx.map(c.task, [c.input], { ...ofStep(c), chunk: 2 })),
    },
  ],
  part: [
    {
      ...{ name: "a canvas", given: "canvas" },
      enqueue: (c) => group({ only: c.task }).delay(c.input, { ...c.options, queue: FLOWS }),
    },
  ],
  edit: [
    {
      ...{ name: "an edit", given: "change" },
      enqueue: async ({ shop, task, input, options }) => {
        const { id } = await task.delay(before(input));
        await shop.app.tasks.edit(id, { input, priority: task.priority ?? 5, ...options });
      },
    },
  ],
  retry: [
    {
      ...{ name: "a retry", given: "change" },
      enqueue: async ({ task, input, options }) => {
        const handle = await task.delay(before(input));
        await handle.cancel();
        await handle.retry({ input, ...options });
      },
    },
  ],
};

export const WAYS: readonly Way[] = Object.entries(BY_COLUMN).flatMap(([defined, ways]) =>
  ways.map((way) => ({ ...way, defined: defined as Column })),
);
