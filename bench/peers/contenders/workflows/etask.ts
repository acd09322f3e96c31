import { type BaseTask, defineTask } from "etask";
import { chain, group } from "etask/canvas";
import { type Client, type Job, WORKFLOWS, type Workflow } from "../../contender.ts";
import type { Transactions } from "../transactions.ts";
import { runSteps } from "./steps.ts";

const queue = WORKFLOWS;
const RESULT_MS_MAX = 60_000;

/** The tasks of workflows, all of which call one handler, and what begins them. */
export function defineWorkflows(
  handle: (job: Job, queue: string) => unknown,
  transactions?: Transactions,
): {
  readonly tasks: readonly BaseTask<never, unknown>[];
  readonly begin: NonNullable<Client["begin"]>;
  readonly callSteps: NonNullable<Client["callSteps"]>;
} {
  const db = () => required(transactions);
  const run = async (job: Job) => {
    await handle(job, queue);
    return job;
  };
  const part = defineTask({ name: "bench.part", queue, run });
  const join = defineTask({
    name: "bench.join",
    queue,
    run: ({ b }: { readonly b: Job; readonly c: Job }) => run(b),
  });
  const fanOut = defineTask({
    name: "bench.fan-out",
    queue,
    run: async ({ parts, job }: { readonly parts: number; readonly job: Job }, context) => {
      const inputs = Array.from({ length: parts }, () => job);
      const results = await (await context.map(part, inputs)).toArray();
      if (results.length !== parts) throw new Error(`${results.length} results of ${parts}`);
      await run(job);
    },
  });
  const steps = defineTask({
    name: "bench.steps",
    queue,
    run: ({ parts, job }: { readonly parts: number; readonly job: Job }, context) =>
      runSteps(parts, job, run, (name, step) => context.step(name, step)),
  });
  const booking = defineTask({
    name: "bench.transactions",
    queue,
    run: ({ parts, job }: { readonly parts: number; readonly job: Job }, context) =>
      runSteps(parts, job, run, (name, step) =>
        context.transaction(
          name,
          (work) => db().around(work),
          async (tx) => db().book(tx, await step()),
        ),
      ),
  });
  const canvasOf = ({ shape, parts }: Workflow): BaseTask<Job, Job> => {
    if (shape === "diamond") return chain(part, group({ b: part, c: part }), join);
    let whole: BaseTask<Job, Job> = part;
    for (let count = 1; count < parts; count += 1) whole = chain(whole, part);
    return whole;
  };
  const begin = async (workflow: Workflow, job: Job, count: number) => {
    const each = <Input>(input: Input) => Array.from({ length: count }, () => input);
    const { shape, parts } = workflow;
    if (shape === "fan-out") return fanOut.delayMany(each({ parts, job }));
    // One call each, because DBOS has no other.
    if (shape === "steps") return Promise.all(each({ parts, job }).map((one) => steps.delay(one)));
    if (shape === "transactions") {
      await db().createBookings();
      return Promise.all(each({ parts, job }).map((one) => booking.delay(one)));
    }
    return canvasOf(workflow).delayMany(each(job), { queue });
  };
  const callSteps = async (parts: number, job: Job) =>
    (await steps.delay({ parts, job })).result({ timeout: RESULT_MS_MAX });
  return { tasks: [part, join, fanOut, steps, booking], begin, callSteps };
}

function required(transactions: Transactions | undefined): Transactions {
  if (transactions === undefined) throw new Error("This client has no transactions.");
  return transactions;
}
