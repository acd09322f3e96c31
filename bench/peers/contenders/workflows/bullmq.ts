import { type Job, WORKFLOWS as queueName, type Workflow } from "../../contender.ts";

/** What is used of a FlowProducer. */
export interface BullFlows {
  add(flow: Flow): Promise<unknown>;
  addBulk(flows: readonly Flow[]): Promise<unknown>;
  close(): Promise<void>;
}

/** A job with those that must end before it. */
interface Flow {
  readonly name: "first" | "part" | "last";
  readonly queueName: string;
  readonly data: Job;
  readonly opts?: { readonly jobId: string };
  readonly children?: readonly Flow[];
}

/** What is used of a job in a worker. */
export interface BullWorkflowJob {
  readonly id: string;
  readonly name: string;
  readonly data: Job & { readonly parts?: number };
  getChildrenValues(): Promise<Readonly<Record<string, Job>>>;
}

/**
 * Workflows as BullMQ has them: trees, whose leaves are processed first. In a tree no job has two
 * parents, so of a diamond the first job is added alone, and adds the rest as a tree.
 */
export class BullWorkflows {
  readonly #flows: BullFlows;

  constructor(flows: BullFlows) {
    this.#flows = flows;
  }

  begin(workflow: Workflow, job: Job, count: number): Promise<unknown> {
    const flow = flowOf(workflow, job);
    if (count === 1) return this.#flows.add(flow);
    return this.#flows.addBulk(Array.from({ length: count }, () => flow));
  }

  /** What a job returns: what it was given, by the one before it if there is one. */
  async resultOf(job: BullWorkflowJob): Promise<Job> {
    const { id, name, data } = job;
    if (name === "first") {
      // By these ids nothing is added twice if this job is tried again.
      const part = (letter: string): Flow => ({
        ...{ name: "part", queueName, data },
        opts: { jobId: `${id}-${letter}` },
      });
      const children = [part("b"), part("c")];
      await this.#flows.add({ ...part("d"), name: "last", data: withParts(data, 2), children });
    }
    if (data.parts === undefined) return data;
    const results = Object.values(await job.getChildrenValues());
    if (results.length !== data.parts) {
      throw new Error(`${results.length} results of ${data.parts}`);
    }
    return results[0] as Job;
  }

  close(): Promise<void> {
    return this.#flows.close();
  }
}

/** The tree of jobs with which a workflow begins. */
export function flowOf({ shape, parts }: Workflow, data: Job): Flow {
  if (shape === "diamond") return { name: "first", queueName, data };
  const leaf: Flow = { name: "part", queueName, data };
  const after = (name: Flow["name"], children: readonly Flow[]): Flow => {
    return { name, queueName, data: withParts({ payload: "" }, children.length), children };
  };
  if (shape === "fan-out")
    return after(
      "last",
      Array.from({ length: parts }, () => leaf),
    );
  let flow = leaf;
  for (let count = 2; count <= parts; count += 1) {
    flow = after(count === parts ? "last" : "part", [flow]);
  }
  return flow;
}

function withParts(job: Job, parts: number): Job & { readonly parts: number } {
  return { ...job, parts };
}
