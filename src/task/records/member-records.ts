/**
 * The records that workers, agents and the Beat (the *members* of a deployment) store about
 * themselves, about nodes, and about calls to agents. `decode-members.ts` decodes them.
 *
 * Most records are declared in two pieces. A table such as `WORKER` lists the fields that are
 * checked when the record is read, each with the name of its type; `?` marks an optional field. An
 * interface derives these fields with `RecordOf`, and adds unchecked ones. In the comments of a
 * table, "it" is the worker, agent or node that the record describes.
 *
 * A host has *headroom* if its load is low enough for idle tasks (`when: "idle"`). A task's
 * *edition* is a string that changes whenever the task runs anew, as after a manual retry. The
 * *layout* is the version of the store's format.
 */
import type { TaskFailure } from "../failure.ts";
import type { Declarations } from "./declarations.ts";
import type { Kinds, RecordOf } from "./record-members.ts";

/** What workers and Beats publish for `etask store upgrade`. */
interface KnownLayout {
  /** The newest layout of the store that it reads; absent: 1. */
  readonly layout?: number;
}

/** Why a worker leaves a slot free while a task waits for one. */
export const OBSTACLE_CODES = [
  "beside-suspect",
  "paused",
  "queue-limit",
  "limit",
  "no-idle-host",
  "spare-place",
] as const;

/** One of the `OBSTACLE_CODES`. */
export type ObstacleCode = (typeof OBSTACLE_CODES)[number];

/** The fields of {@link ObstacleRecord}. */
export const OBSTACLE = {
  /** One of `OBSTACLE_CODES`, or a code of a newer version. */
  code: "text",
  /** What the worker does because of it, as the end of a sentence: "worker X …". */
  text: "text",
  /** When it began, by the worker's clock. */
  at: "number",
} as const;

/** The reason why a worker has not filled a free slot for at least a second. */
export interface ObstacleRecord extends RecordOf<typeof OBSTACLE> {}

/** The fields of {@link OutcomeCounts}. */
export const OUTCOME_COUNTS = {
  name: "text",
  /** If set, the counts cover only the attempts with the tag of this digest, or on `node`. */
  tag: "text?",
  node: "text?",
  succeeded: "number",
  failed: "number",
  /** The worker's other attempts of this type, since the first of these failures. */
  othersSucceeded: "number",
  othersFailed: "number",
  /** Roughly when the first counted attempt failed, and when the last one succeeded; 0: never. */
  failedAt: "number",
  succeededAt: "number",
  /** The last few tasks that failed. */
  tasks: "texts",
} as const;

/** How a worker's recent attempts of one task type have ended. */
export interface OutcomeCounts extends RecordOf<typeof OUTCOME_COUNTS> {}

/** Whether several tasks have failed, in at least 40 % of the attempts. */
export function keepsFailing(
  counts: Pick<OutcomeCounts, "succeeded" | "failed" | "tasks">,
): boolean {
  const { succeeded, failed, tasks } = counts;
  return tasks.length > 1 && failed >= Math.max(3, 0.4 * (succeeded + failed));
}

/** The fields of {@link KeyWaitsRecord}. */
export const KEY_WAITS = {
  /** When the first of these tasks began to wait, by the worker's clock. */
  at: "number",
  /** How many tasks wait. `tasks` has the ids of the first ones. */
  count: "whole",
  tasks: "ids",
} as const;

/**
 * A worker's running tasks that cannot end, because the codec keeps failing for their data, as when
 * an encryption key is missing.
 */
export interface KeyWaitsRecord extends RecordOf<typeof KEY_WAITS> {}

/** The field types that the tables in this file can name. */
export interface MemberKinds extends Kinds {
  readonly obstacle: ObstacleRecord | undefined;
  readonly scale: { readonly min: number; readonly max: number };
  readonly outcomes: readonly OutcomeCounts[] | undefined;
  readonly room: HeadroomRecord;
  readonly keyWaits: KeyWaitsRecord | undefined;
  readonly times: readonly number[];
  readonly methodEnd: MethodEnd;
  readonly declarations: Declarations;
  /** A number; `undefined` clears the previous one. */
  readonly hanging: number | undefined;
  /** Numbers by queue; `undefined` clears the previous ones. */
  readonly awake: Readonly<Record<string, number>> | undefined;
}

/** The checked fields of {@link WorkerRecord}. */
export const WORKER = {
  host: "text",
  pid: "number",
  queues: "texts",
  /** The names of the task types that it can run. */
  kinds: "texts",
  /** Number of its slots now. */
  concurrency: "number",
  /** Slots among these that are occupied by handlers that go on after their attempts have ended. */
  hanging: "hanging?",
  /** Its running tasks that wait for steps and have no slot, as of a few seconds ago. */
  awake: "awake?",
  keyWaits: "keyWaits?",
  /** 1 if its `payloadBytesMax` is above 1 MiB. */
  large: "number?",
  /** How many retries it has left to other workers so far. A rise tells them to look for tasks. */
  handoffs: "number?",
  /** Absent: nothing keeps it from starting tasks, or no slot is free. */
  obstacle: "obstacle?",
  /** Only of the task types that keep failing in some worker. */
  outcomes: "outcomes?",
  startedAt: "number",
  version: "text",
  /** The version of the user's code. */
  release: "text?",
  /** The schedules, limits and task types in its code; see `broker/declarations/rule.ts`. */
  declares: "declarations?",
  /** The bounds within which `concurrency` follows the load; absent: it is fixed. */
  scale: "scale?",
  /** Its host's headroom. Absent: it takes no idle tasks, or has not measured yet. */
  room: "room?",
} as const;

/** `worker/{worker}`: the registration of a live worker. */
export interface WorkerRecord extends KnownLayout, RecordOf<typeof WORKER, MemberKinds> {}

/** The fields of {@link FullRecord}. */
export const FULL = {
  /** The queues for which it has no free slot: `*` for all, and none once it has one again. */
  queues: "texts",
  /** 1 if it has seen idle tasks lately, and cannot start one. */
  idle: "number?",
} as const;

/**
 * `full/{digest}/{worker}`: a worker's busy flag, which tells the other workers of its queues that
 * it cannot take more tasks.
 */
export interface FullRecord extends RecordOf<typeof FULL> {}

/** The checked fields of {@link HeadroomRecord}. */
export const HEADROOM = {
  /** Why there is no headroom, as text; empty while there is. */
  why: "texts",
  /** CPU used by other processes, as a share of what this process may use, 0 to 1. */
  cpu: "number",
  /** Free memory, as a share of what this process may use, 0 to 1. */
  memoryFree: "number",
  /** Share of the time in which other processes wait for disks, 0 to 1; absent: unknown. */
  diskWait: "number?",
  eventLoopDelayMs: "number",
  /** When this was measured, by the clock of the process. */
  at: "number",
} as const;

/** The load of a process's host, measured when it last gained or lost headroom for idle tasks. */
export interface HeadroomRecord extends RecordOf<typeof HEADROOM> {
  /** Whether there is headroom for idle tasks. */
  readonly idle: boolean;
}

/** The fields of {@link LostRecord}. */
export const LOST = {
  /** When its tasks were put back, by the clock of the process that did it. */
  at: "number",
  /** Where it ran; absent: nobody who was alive had seen it. */
  host: "text?",
  pid: "number?",
  /** How many tasks it was running. `tasks` has the ids of the first ones. */
  count: "whole",
  tasks: "ids",
} as const;

/** `lost/{worker}`: a worker that died while it ran tasks. */
export interface LostRecord extends RecordOf<typeof LOST> {
  /** It had been told to stop, or an error that nobody handled ended its process. */
  readonly how?: "stopping" | "crashed";
}

/** `beat/leader`, as far as other processes depend on it. */
export interface LeaderRecord extends KnownLayout {}

/** The fields of {@link AwayRecord}. */
export const AWAY = {
  /** When its key disappeared. */
  since: "number",
  /** Where it ran. */
  host: "text",
  /** Absent in records of older versions; compat(data). */
  labels: "textsByName?",
  methods: "texts?",
} as const;

/** `away/{name}`: an agent that was registered and is gone. */
export interface AwayRecord extends RecordOf<typeof AWAY> {}

/** The fields of {@link NodeRecord}. */
export const KNOWN_NODE = {
  host: "text",
  labels: "textsByName",
  /** Absent if its agent is older than 0.5.0; compat(data). */
  methods: "texts?",
  /** The newest layout of the store that its agent reads; absent: 1. */
  layout: "number?",
  /** When its agent last registered. */
  at: "number",
  /** The last few starts of its agent that no task had announced, other than the very first. */
  restarts: "times?",
} as const;

/** `node/{name}`: what is known of a node, even while its agent is down. */
export interface NodeRecord extends RecordOf<typeof KNOWN_NODE, MemberKinds> {}

/** The fields of {@link DrainRecord}. */
export const DRAIN = { at: "number", by: "text?", reason: "text?" } as const;

/** `drain/{name}`: exists while a node is drained. */
export interface DrainRecord extends RecordOf<typeof DRAIN> {}

/** The fields of {@link UnreachableRecord}. */
export const UNREACHABLE = {
  /** Identifies the start of the agent that was called. */
  incarnation: "text",
  /** Why the call failed. */
  error: "text",
  /** The host of the worker that called. */
  from: "text",
  at: "number",
} as const;

/** `unreachable/{name}`: a worker could not reach this agent, although it is registered. */
export interface UnreachableRecord extends RecordOf<typeof UNREACHABLE> {}

/** Why the outcome of a call is unknown, as the code of its error. */
export type CallLoss = "AGENT_GONE" | "AGENT_RESTARTED" | "AGENT_NOT_BACK";

/** Consecutive lines of a method's log. */
export interface LogTail {
  /** Identifies this run of the method. */
  readonly call: string;
  /** How many lines it has logged before these. */
  readonly first: number;
  readonly lines: readonly string[];
}

/** How the method of an accepted call has ended, with its last lines if its agent says so. */
export type MethodEnd = { readonly log?: LogTail } & (
  | { readonly is: "result"; readonly result?: unknown }
  /** `failure` has the fields of `Failure` in `agent.proto`. */
  | { readonly is: "failure"; readonly failure: TaskFailure }
  /**
   * It was told to stop, by its agent or a worker that stopped in good order, or preempted.
   * `failure`: how its program ended. `notBegun`: that happened before the method was called.
   */
  | { readonly is: "stopped"; readonly failure?: TaskFailure; readonly notBegun?: true }
  /** Its agent is gone, and has left no result. `forgotten`: an operator has given the node up. */
  | { readonly is: "lost"; readonly code: CallLoss; readonly forgotten?: true }
);

/** The fields of {@link AcceptanceRecord}. */
export const ACCEPTANCE = {
  /** The `incarnation` and the address of the agent that has accepted the call. */
  incarnation: "text",
  address: "text",
  /** A digest of method and input. */
  call: "text",
  /**
   * As the call had them: the task's edition, the number of its attempts with an outcome
   * (`outcomesOf`), and the revision at which the worker took it (`fence`).
   */
  edition: "text",
  outcomes: "number",
  fence: "number",
  /** How often a method has begun for the task, including this time. */
  begun: "number",
  at: "number",
  /** 1 if the task has chosen the node by labels, and may go to another. */
  byLabels: "number?",
  /** The edition of the manual retry that takes the call's result. */
  retriedAs: "text?",
  /** Absent while the method runs. */
  end: "methodEnd?",
} as const;

/** `accepted/{agent}/{id}`: an agent writes this before it begins a task's method. */
export interface AcceptanceRecord extends RecordOf<typeof ACCEPTANCE, MemberKinds> {}

/** The checked fields of {@link RestartRecord}. */
export const RESTART = {
  method: "text",
  /** The task's edition, which changes when the task is created again. */
  edition: "text",
  /** When the agent must be back, by its own clock while `withinMs` is set. */
  by: "number",
  /**
   * How long the agent has to come back. The first worker or Beat that reads this turns it into
   * `by`, by its own clock.
   */
  withinMs: "number?",
} as const;

/** `restart/{agent}/{id}`: the outcome of a call that stopped its agent. */
export interface RestartRecord extends RecordOf<typeof RESTART> {
  readonly result?: unknown;
}

/** The checked fields of {@link AgentRecord}. */
export const AGENT = {
  /** A random id, new for each start of the agent. */
  incarnation: "text",
  /** Its address for calls, as `host:port`. */
  address: "text",
  labels: "textsByName",
  methods: "texts",
  /** The version of the agent's protocol. */
  protocol: "number",
  /** The newest layout of the store that it reads; absent: 1. */
  layout: "number?",
  /** The version of etask that it runs. */
  version: "text",
  host: "text",
  pid: "number",
  startedAt: "number",
  /** How long after its death the key is deleted. */
  ttlMs: "number",
  /** Its free slots when it last refused a call or had a slot again; absent: not reported. */
  free: "number?",
  /** While its node is drained: the same for tasks with `whileDrained`. */
  freeWhileDrained: "number?",
  /** When the certificate that it serves expires. */
  certifiedUntil: "number?",
  /** Its host's headroom for idle calls; absent: not reported. */
  room: "room?",
  /** After a restore: digests of the ids of tasks whose calls it has, which the store may lack. */
  recalls: "texts?",
  /** The ids of tasks whose calls were recorded as lost, although their methods still run. */
  strays: "texts?",
} as const;

/** `agent/{name}`: the registration of a live agent. */
export interface AgentRecord extends RecordOf<typeof AGENT, MemberKinds> {
  /** Whether it is called over TLS. */
  readonly tls: boolean;
  /** It is stopping: calls under way go on, and new ones are refused. */
  readonly leaving?: true;
  /** If a caller disappears, its call goes on for a while, for the task's next attempt. */
  readonly keeps?: true;
  /** It records the calls that it accepts, and can be drained. */
  readonly records?: true;
  /** Its node is drained, and its last call has ended. */
  readonly drained?: true | undefined;
}

/** The fields of a {@link ReclaimedRecord}. */
export const RECLAIMED = {
  /** The keys of the worker's own permits that these tasks use. */
  permits: "texts",
} as const;

/** `reclaimed/{worker}`: a worker that has lost its lease, but still runs tasks. */
export type ReclaimedRecord = RecordOf<typeof RECLAIMED>;
