import type { TlsFiles } from "../../base/security/tls-files.ts";
import type { AttemptFacts, TaskContext } from "../../task/define/task-kind.ts";
import type { NodeSelector } from "../../task/nodes/node-selector.ts";
import type { AgentDirectory } from "./agent-directory.ts";

/** A call that a task wants to make. */
export interface CallOptions {
  readonly directory: AgentDirectory;
  /** The name of its agent, or what selects one. */
  readonly choice: string | NodeSelector;
  /** If `choice` excludes some nodes: after how long a waiting task chooses again. */
  readonly reviewMs?: number;
  readonly method: string;
  readonly input: Buffer;
  /** How often the attempt has made the same call before. */
  readonly repeat: number;
  /** Isolated handlers and those of `runHandler` lack the `AttemptFacts`. */
  readonly context: TaskContext<never> & Partial<AttemptFacts>;
  readonly tls: TlsFiles | undefined;
  readonly ifAbsent: "wait" | "fail";
  /** The agent records the call; see `task/nodes/acceptances.ts`. */
  readonly isRecorded?: boolean;
}
