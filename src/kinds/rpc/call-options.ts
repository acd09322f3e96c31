import type { TlsFiles } from "../../base/security/tls-files.ts";
import type {
  PutOffCallsField,
  RpcContextFields,
  TaskContext,
} from "../../task/define/task-kind.ts";
import type { NodeSelector } from "../../task/nodes/node-selector.ts";
import type { AgentDirectory } from "./agent-directory.ts";

/** Everything that a worker needs to call one method of an agent for a task's attempt. */
export interface CallOptions {
  /** This process's list of live agents. */
  readonly directory: AgentDirectory;
  /** The name of its agent, or what selects one. */
  readonly choice: string | NodeSelector;
  /** If `choice` avoids some nodes: how long the task waits before it reconsiders that. */
  readonly reviewMs?: number;
  readonly method: string;
  readonly input: Buffer;
  /** How often the attempt has made the same call before. */
  readonly repeat: number;
  /** The worker's additions, such as `calls`, are missing in isolated handlers and `runHandler`. */
  readonly context: TaskContext<never> & Partial<RpcContextFields & PutOffCallsField>;
  readonly tls: TlsFiles | undefined;
  /** What the task does if no matching agent is available. */
  readonly ifAbsent: "wait" | "fail";
  /** Whether the agent notes in the store that it has accepted the call, before the method runs. */
  readonly isRecorded?: boolean;
}

/** Whether a task names its agent, as opposed to choosing one by labels. */
export function isByName(choice: CallOptions["choice"]): choice is string {
  return typeof choice === "string";
}
