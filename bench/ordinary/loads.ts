import { type Contender, WORKFLOWS, type Workflow } from "../peers/contender.ts";

/** What the producer sends. */
export interface Load {
  readonly name: string;
  /** What arrives, in the plural. */
  readonly title: string;
  readonly queue: string;
  readonly workflow?: Workflow;
  /** One of them counts as so many tasks of the warm-up. */
  readonly weight: number;
  suits(contender: Contender): boolean;
}

/** Tasks with an empty handler. */
export const TASKS: Load = {
  name: "tasks",
  title: "tasks",
  queue: "ordinary",
  weight: 1,
  suits: ({ name }) => name !== "dbos",
};

/** Workflows of three function steps. */
export const THREE_STEPS: Load = {
  name: "workflows",
  title: "workflows of 3 steps",
  queue: WORKFLOWS,
  workflow: { shape: "steps", parts: 3 },
  weight: 4,
  suits: ({ name }) => name === "dbos" || name.startsWith("etask-"),
};
