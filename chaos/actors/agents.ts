/**
 * Tasks whose work is done by agents, and the agents' methods: these call the service in
 * `observer.ts` for as long as they run.
 */
import type { Around, Input } from "../../sim/world/handlers.ts";
import type { Clock } from "../../src/base/time/clock.ts";
import { type AgentCall, type AgentOptions, rpcTask } from "../../src/kinds/rpc/index.ts";
import { isSnooze } from "../../src/task/define/outcome.ts";
import type { BaseTask } from "../../src/task/define/task.ts";
import type { AgentChoice } from "../../src/task/keys/names.ts";
import { askService, type Call } from "./calls.ts";

/** The names of the agents; the second one serves one call at a time. */
export const AGENTS = ["node0", "node1"] as const;
/** The labels of both agents. */
export const LABELS = { zone: "a" } as const;

/** The options in which the agents differ. */
export type AgentPart = Pick<AgentOptions, "name" | "callsMax">;

/** The input of a task for agents. */
export interface RemoteInput extends Input {
  readonly agent: AgentChoice;
  /** Duration of the method. */
  readonly ms: number;
  /** Whether the method ignores its signal. */
  readonly deaf: boolean;
  /** The signal by which the method ends its agent, if it does. */
  readonly ends?: NodeJS.Signals;
}

/** Most tasks of the kind `format` that run at once. */
export const FORMATS_MAX = 2;

const FORMAT = { atMostOnce: true, limit: { running: FORMATS_MAX }, expiresIn: "10s" } as const;

/** The tasks for workers. */
export function defineRemote(
  around: Around,
  name: "remote" | "format",
): BaseTask<RemoteInput, unknown> {
  const task = rpcTask<RemoteInput>({
    name,
    ...(name === "format" && FORMAT),
    agent: ({ agent }) => agent,
    method: "work",
    retry: { attempts: 5, delay: "200ms" },
    timeout: "8s",
  });
  return task.derive({
    run: (base, input, ctx) =>
      around(input, ctx, async () => {
        const told = await base(input, ctx);
        return isSnooze(told) ? told : undefined;
      }),
  });
}

/** The methods of an agent; `leave` ends its process. */
export function methodsOf(
  process: string,
  service: string,
  clock: Clock,
  leave: (signal: NodeJS.Signals) => void,
): AgentOptions["methods"] {
  return {
    work: async ({ moves, ms, deaf, ends }: RemoteInput, call: AgentCall) => {
      const { task: id, fence, signal } = call;
      const startedAt = clock.monotonic();
      const told: Call = { id, fence, process, key: id, ms, startedAt, method: true };
      call.progress(50);
      await askService(service, told, deaf ? undefined : signal);
      call.log("the service has answered");
      if (moves[call.attempt - 1]?.startsWith("fail")) throw new Error("the method fails");
      if (!ends) return;
      await call.endsAgent({ within: "5m" });
      leave(ends);
    },
  };
}
