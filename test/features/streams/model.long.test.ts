/**
 * Random workflows under crashes, lost answers, compaction and manual retries. Every try writes
 * chunks of its own and returns them, so the workflow's result says what has counted.
 */
import { expect, test } from "vitest";
import type { Random } from "../../../src/base/values/random.ts";
import {
  again,
  defineTask,
  FinalError,
  type TaskContext,
  type TaskHandle,
} from "../../../src/index.ts";
import { createResolvingStore } from "../../../src/store/resolving-store.ts";
import { StoreUnavailableError } from "../../../src/store/store-errors.ts";
import { currentRevision } from "../../../src/task/read/current-revision.ts";
import { extent } from "../../support/extent.ts";
import { dropSessions } from "../../support/sessions.ts";
import { TroubledStore } from "../../support/troubled-store.ts";
import { createWorld, type World } from "../../support/world.ts";
import { collect, type Event, shownAfter, summary, text } from "./support.ts";

const LEAVES = [
  "say",
  "say",
  "step",
  "step",
  "undoable",
  "flaky",
  "caught",
  "fatal",
  "sleep",
] as const;
const GROUPS = ["sequence", "sequence", "parallel", "race", "child", "child"] as const;

interface Node {
  readonly is: (typeof LEAVES)[number] | (typeof GROUPS)[number];
  readonly name: string;
  readonly nodes: readonly Node[];
}

/** Chunks that must come in order, or the outputs of parallel branches. */
type Output = string | Output[] | { parallel: Output[] };

function generate(random: Random, name: string, depth: number): Node {
  const kinds = depth === 0 || (depth < 3 && random.next() < 0.5) ? GROUPS : LEAVES;
  const is = kinds[Math.floor(random.next() * kinds.length)] as Node["is"];
  const length = kinds === LEAVES ? 0 : is === "sequence" ? 3 : is === "child" ? 1 : 2;
  const nodes = Array.from({ length }, (_, at) => generate(random, name + at, depth + 1));
  return { is, name, nodes };
}

function chunksIn(output: Output): string[] {
  if (typeof output === "string") return [output];
  return (Array.isArray(output) ? output : output.parallel).flatMap(chunksIn);
}

function expectOrder(output: Output, shown: readonly string[]): void {
  if (typeof output === "string") return;
  for (const each of Array.isArray(output) ? output : output.parallel) expectOrder(each, shown);
  if (!Array.isArray(output)) return;
  const ascending = (positions: number[]) => positions.toSorted((one, other) => one - other);
  const positions = output.flatMap((each) =>
    ascending(chunksIn(each).map((it) => shown.indexOf(it))),
  );
  expect(positions).toEqual(ascending(positions));
}

function defineFlows({ clock, random }: World, rounds: readonly Node[], isFixed: () => boolean) {
  let tries = 0;
  const play = async (ctx: TaskContext, node: Node, before = ""): Promise<Output> => {
    const { is, name, nodes } = node;
    async function* words(attempt: number) {
      const own = tries++;
      for (const word of "abc") {
        yield `${name}/${own}${word}`;
        if (random.next() < 0.7) await clock.sleep(Math.ceil(random.next() * 40));
      }
      if (is === "flaky" && attempt < 3) throw new Error("flaky");
      if (is === "caught" || (is === "fatal" && !isFixed())) throw new FinalError(is);
    }
    if (is === "say")
      return ctx
        .stream(text)
        .write(`${name}(${before})`)
        .then(() => `${name}(${before})`);
    if (is === "child") {
      const output = await ctx.run(child, nodes[0] as Node, { as: name, streams: true });
      // `again` forgets the children of its round.
      return name[0] === rounds.at(-1)?.name ? output : [];
    }
    if (is === "sleep") return ctx.sleep(name, 70).then(() => []);
    if (is === "parallel") return { parallel: await Promise.all(nodes.map((it) => play(ctx, it))) };
    if (is === "race") {
      const branches = nodes.map((it) => [it.name, () => play(ctx, it)] as const);
      return (await ctx.race(Object.fromEntries(branches))).value;
    }
    if (is === "sequence") {
      const outputs: Output[] = [];
      for (const it of nodes) outputs.push(await play(ctx, it, chunksIn(outputs)[0]));
      return outputs;
    }
    const options = is === "undoable" ? { undo: () => {} } : {};
    const step = ctx.step(name, ({ attempt }) => ctx.stream(text).pipe(words(attempt)), options);
    return step.catch<Output>((error) =>
      is === "caught" && error.code === "STEP_FAILED" ? [] : Promise.reject(error),
    );
  };
  const retry = { attempts: 20, delay: 10, backoff: "constant" } as const;
  const run = (node: Node, ctx: TaskContext): Promise<Output> => play(ctx, node);
  const child = defineTask({ name: "child", retry, run });
  const flow = defineTask({
    name: "flow",
    retry,
    async run(earlier: unknown[], ctx): Promise<unknown> {
      const outputs = [...earlier, await play(ctx, rounds[earlier.length] as Node)];
      return outputs.length < rounds.length ? again(outputs) : outputs;
    },
  });
  return [flow, child];
}

/** Starts a worker that loses answers. It dies just before or after a commit, `deaths` times. */
async function startWorker(world: World, flows: ReturnType<typeof defineFlows>, deaths: number) {
  const { random } = world;
  const store = new TroubledStore(world.storage.open());
  const decorate = () => createResolvingStore(store, world);
  const app = await world.app(flows, { beat: false, decorate });
  const worker = app.createWorker({ awake: random.next() < 0.5 ? 0 : "1s" });
  await world.drive(worker.start());
  store.trouble = () => {
    const chance = random.next();
    if (chance > 0.15) return undefined;
    store.away = chance < 0.06 && deaths > 0;
    const at = random.next() < 0.5 ? "before" : "after";
    return { at, error: new StoreUnavailableError("No answer.", "unknown") };
  };
  return { store, id: worker.id, deaths };
}

/** Reads to the end with a new reader after every event. */
async function hop(handle: TaskHandle, events: Event[]): Promise<void> {
  for (;;) {
    const reader = handle.stream(text, { after: events.at(-1)?.cursor });
    for await (const event of reader) {
      events.push(event);
      break;
    }
    if (reader.ended) return;
  }
}

const FIRST = Number(process.env.ETASK_SEED ?? 1);
const SEEDS = Array.from({ length: extent(20, 100) }, (_, index) => FIRST + index);

test.each(SEEDS)(
  "every reader ends with exactly the output that counted (seed %i)",
  async (seed) => {
    await using world = createWorld(seed);
    const rounds = [...(seed % 4 ? "a" : "ab")].map((name) => generate(world.random, name, 0));
    let retries = 0;
    const flows = defineFlows(world, rounds, () => retries > 0);
    const app = await world.app();
    app.createBeat().start();
    let worker = await startWorker(world, flows, seed % 5);
    const handle = await app.tasks.enqueue("flow", []);
    const [live, resumed]: [Event[], Event[]] = [[], []];
    for (; ; retries += 1) {
      const reader = handle.stream(text, { after: live.at(-1)?.cursor });
      const reading = Promise.all([collect(reader, live), hop(handle, resumed)]);
      while (!reader.ended) {
        await world.until(() => worker.store.away || reader.ended !== undefined);
        if (!worker.store.away) continue;
        const dead = worker;
        await dropSessions(world, dead.id);
        world.storage.compact(await currentRevision(world.store));
        worker = await startWorker(world, flows, dead.deaths - 1);
        // It was only cut off, and tries to write the rest.
        dead.store.trouble = undefined;
        dead.store.away = false;
      }
      await world.drive(reading);
      if (reader.ended === "succeeded") break;
      expect(retries).toBeLessThan(4);
      await world.drive(handle.retry({ force: true }));
    }
    worker.store.trouble = undefined;
    const output = (await world.drive(handle.result())) as Output;
    const shown = summary(await collect(handle.stream(text)));
    expect(shown.toSorted()).toEqual(chunksIn(output).sort());
    // A manual retry runs an undone step after the later ones that it keeps.
    if (retries === 0) expectOrder(output, shown);
    expect(shownAfter(live)).toEqual(shown);
    expect(shownAfter(resumed)).toEqual(shown);
    expect(new Set(live.map(({ cursor }) => cursor)).size).toBe(live.length);
    const seen = live.slice(0, Math.floor(world.random.next() * live.length));
    await collect(handle.stream(text, { after: seen.at(-1)?.cursor }), seen);
    expect(shownAfter(seen)).toEqual(shown);
  },
);
