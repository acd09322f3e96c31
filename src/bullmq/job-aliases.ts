/** The types of BullMQ that stand for a {@link Job}, or contain one. */
import type { Job } from "./job.ts";
import type { Untyped } from "./types.ts";

/** The job that a backoff strategy gets. */
export type MinimalJob<Data = Untyped, Result = Untyped, Name extends string = string> = Job<
  Data,
  Result,
  Name
>;
/** The job of a sandboxed processor. Pass that function to the Worker instead of its file. */
export type SandboxedJob<Data = Untyped, Result = Untyped> = Job<Data, Result>;

/** A job of a flow with its children. Flows are not supported. */
export interface JobNode {
  job: Job;
  children?: JobNode[];
}
