import { WORKFLOWS, type Workflow } from "../contender.ts";
import { type Figures, latencyFigures, spreadOf } from "../figures.ts";
import type { ProgramProcess } from "../program-process.ts";
import { latencyOf } from "../protocol.ts";
import type { Sizes } from "../sizes.ts";
import { endedBy, SLACK_MS, type Stage } from "../stage.ts";
import { BYTES, type Scenario } from "./scenario.ts";

const CHAIN: Workflow = { shape: "chain", parts: 10 };
const DIAMOND: Workflow = { shape: "diamond", parts: 4 };
const STEPS: Workflow = { shape: "steps", parts: 3 };

/** As in a deployment. */
const WORKERS = 2;

/** The steady load of workflows with function steps, in workflows a second. */
const STEADY = 100;

/** What a variant may take: all but Celery need a fraction of it. */
const MS_MAX = 30_000;
const PLAY_MS_MAX = MS_MAX + SLACK_MS;

/** One workflow with many tasks. */
export const fanOut: Scenario = {
  name: "fan-out",
  about:
    "A workflow of that many tasks side by side, and one that gets all their results: from the " +
    "call that begins it until the queue says that it has ended. One producer and two worker " +
    "processes, as in all that follows.",
  variants: ({ workflows: { parts } }) => [
    {
      key: "fan-out",
      title: `Fan-out of ${parts.toLocaleString("en-US")} tasks`,
      forMs: MS_MAX,
      workers: WORKERS,
      run: (stage) =>
        onWorkers(stage, async (play) => {
          const { ms: took, ...costs } = await play({ shape: "fan-out", parts }, 1);
          return { took, ...costs };
        }),
    },
  ],
};

/** Many workflows whose tasks come one after the other, and a single one. */
export const chains: Scenario = {
  name: "chains",
  about: "Each task gets what the one before it returned. All chains are begun at once.",
  variants: ({ workflows }) => [
    {
      key: "chains",
      title: `${workflows.chains.toLocaleString("en-US")} chains of ${CHAIN.parts} tasks`,
      forMs: MS_MAX,
      workers: WORKERS,
      run: (stage) => runMany(stage, CHAIN, workflows.chains),
    },
    {
      key: "chain-alone",
      title: `A chain of ${CHAIN.parts} tasks by itself`,
      forMs: MS_MAX,
      workers: WORKERS,
      run: (stage) => runAlone(stage, CHAIN, workflows.alone),
    },
  ],
};

/** Small workflows that fork and join. */
export const diamonds: Scenario = {
  name: "diamonds",
  about: "Four tasks: a, then b and c side by side, then d, which gets the results of both.",
  variants: ({ workflows }) => [
    {
      key: "diamonds",
      title: `${workflows.diamonds.toLocaleString("en-US")} diamonds of ${DIAMOND.parts} tasks`,
      forMs: MS_MAX,
      workers: WORKERS,
      run: (stage) => runMany(stage, DIAMOND, workflows.diamonds),
    },
  ],
};

/** Workflows whose steps are functions within one handler. */
export const functionSteps: Scenario = {
  name: "steps",
  about:
    `A handler calls ${STEPS.parts} functions, and the result of each is stored before the next ` +
    "one starts. Each workflow is enqueued by a call of its own. Start: from that call to the " +
    "first function. Result: until the producer has it. Costs are per step.",
  variants: ({ workflows, flow }) => [
    {
      key: "steps-steady",
      title: `Workflows of ${STEPS.parts} function steps, ${STEADY} a second`,
      forMs: MS_MAX,
      workers: WORKERS,
      run: (stage) => runSteady(stage, flow),
    },
    {
      key: "steps",
      title: `${workflows.steps.toLocaleString("en-US")} workflows of ${STEPS.parts} function steps`,
      forMs: MS_MAX,
      workers: WORKERS,
      run: (stage) => runMany(stage, STEPS, workflows.steps),
    },
  ],
};

/** Workflows whose steps commit in the application's database. */
export const transactionalSteps: Scenario = {
  name: "transactional-steps",
  about:
    `A handler runs ${STEPS.parts} steps. Each inserts a row, and records its result in the same ` +
    "transaction. Costs are per step. DBOS runs a minimal data source written for this " +
    "benchmark, which only adds the insert of the result.",
  variants: ({ workflows: { steps } }) => [
    {
      key: "transactional-steps",
      title: `${steps.toLocaleString("en-US")} workflows of ${STEPS.parts} transactional steps`,
      forMs: MS_MAX,
      workers: WORKERS,
      run: (stage) => runMany(stage, { ...STEPS, shape: "transactions" }, steps),
    },
  ],
};

/** Begins workflows at a steady rate, after a burst that warms the programs up. */
async function runSteady(stage: Stage, flow: Sizes["flow"]): Promise<Figures> {
  const [producer, workers] = await Promise.all([stage.producer(), stage.workers(WORKERS)]);
  const queue = await stage.queue(WORKFLOWS);
  const work = { queue, concurrency: stage.contender.concurrency, timed: true } as const;
  await Promise.all(workers.map((worker) => worker.ask("work", work, SLACK_MS)));
  const count = stage.sizes.workflows.steps;
  await playOn(stage, { producer, workers }, { workflow: STEPS, count, begun: count });
  await stage.settle();
  const load = { queue, rate: STEADY, bytes: BYTES, steps: STEPS.parts, ...flow };
  let flown: Figures = {};
  const costs = await stage.measure([producer, ...workers], async () => {
    const { sent, results } = await producer.ask("flow", load, PLAY_MS_MAX);
    flown = latencyFigures(undefined, results);
    return sent * STEPS.parts;
  });
  const starts = latencyOf((await stage.stop(workers)).flatMap(({ waitedMs = [] }) => waitedMs));
  return { ...flown, ...latencyFigures(starts, undefined), ...costs };
}

/** Begins workflows and waits for the last one. */
type Play = (workflow: Workflow, count: number) => Promise<Figures & { readonly ms: number }>;

function runMany(stage: Stage, workflow: Workflow, count: number): Promise<Figures> {
  return onWorkers(stage, async (play) => {
    const { ms, ...costs } = await play(workflow, count);
    return { workflows: (count * 1_000) / ms, ...costs };
  });
}

/** One workflow after the other: the median of their times, and the mean of their CPU time. */
function runAlone(stage: Stage, workflow: Workflow, count: number): Promise<Figures> {
  return onWorkers(stage, async (play) => {
    const times: number[] = [];
    let cpu = 0;
    while (times.length < count) {
      const played = await play(workflow, 1);
      times.push(played.ms);
      cpu += (played.cpu ?? Number.NaN) / count;
    }
    return { took: spreadOf(times)?.median ?? Number.NaN, cpu };
  });
}

/**
 * Lets the workers work meanwhile. Where programs become faster while they run, everything is done
 * twice and the second time counts.
 */
async function onWorkers(stage: Stage, act: (play: Play) => Promise<Figures>): Promise<Figures> {
  const [producer, workers] = await Promise.all([stage.producer(), stage.workers(WORKERS)]);
  const queue = await stage.queue(WORKFLOWS);
  const { concurrency, program } = stage.contender;
  let figures: Figures = {};
  for (let iteration = program.stays ? 1 : 2; iteration <= 2; iteration += 1) {
    const work = { queue, concurrency };
    await Promise.all(workers.map((worker) => worker.ask("work", work, SLACK_MS)));
    let begun = 0;
    figures = await act((workflow, count) => {
      begun += count;
      return playOn(stage, { producer, workers }, { workflow, count, begun });
    });
    const calls = (await stage.stop(workers)).reduce((sum, { calls = 0 }) => sum + calls, 0);
    if (calls > 0) figures = { ...figures, calls: calls / begun };
    if (iteration === 1) await stage.settle();
  }
  return figures;
}

async function playOn(
  stage: Stage,
  programs: { readonly producer: ProgramProcess; readonly workers: readonly ProgramProcess[] },
  load: { readonly workflow: Workflow; readonly count: number; readonly begun: number },
): Promise<Figures & { readonly ms: number }> {
  const { producer, workers } = programs;
  const { workflow, count, begun } = load;
  let ms = 0;
  const costs = await stage.measure([...new Set([producer, ...workers])], async () => {
    const { at } = await producer.ask("begin", { workflow, count, bytes: BYTES }, PLAY_MS_MAX);
    await stage.finished(workers, begun, PLAY_MS_MAX);
    const ended = endedBy(workers);
    if (ended.finished < begun) throw new Error(`${begun - ended.finished} have not ended.`);
    ms = ended.at - at;
    return count * workflow.parts;
  });
  return { ms, ...costs };
}
