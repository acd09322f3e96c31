/** Tasks that call a service, which counts the concurrent calls; see `observer.ts`. */
import type { Around, Input } from "../../sim/world/handlers.ts";
import type { Clock } from "../../src/base/time/clock.ts";
import { type BaseTask, defineTask } from "../../src/task/define/task.ts";

/** What the service tolerates: concurrent calls per key, and starts in total. */
export const CALL_LIMIT = { running: 3, starts: { count: 12, perMs: 1_000 } } as const;

/** The parameters of a call to the service. */
export interface Call {
  readonly id: string;
  readonly fence: number;
  readonly process: string;
  readonly key: string;
  /** Duration of the call. */
  readonly ms: number;
  /** By the machine's clock, which no fault changes. */
  readonly startedAt: number;
  /** The call comes from an agent's method; its key is the task, which may have one at a time. */
  readonly method?: true;
}

/** The input of such a task. */
export interface CallInput extends Input {
  readonly key: string;
  readonly ms: number;
  /** Whether the handler ignores its signal. */
  readonly deaf: boolean;
}

/** Calls the service at `url`. @throws when it refuses, and the reason of `signal`. */
export async function askService(url: string, call: Call, signal?: AbortSignal): Promise<void> {
  const at = `${url}?call=${encodeURIComponent(JSON.stringify(call))}`;
  const response = await fetch(at, signal ? { signal } : {});
  if (!response.ok) throw new Error("The service refuses the call.");
}

/** Tells the service that a process was considered dead, so that its calls no longer count. */
export async function tellLost(process: string, url: string): Promise<void> {
  const call = encodeURIComponent(JSON.stringify({ process }));
  await fetch(`${url}?call=${call}`, { method: "DELETE" }).catch(() => {});
}

/** The task of a process that calls the service at `url`. */
export function defineCall(process: string, url: string, clock: Clock, around: Around): BaseTask {
  const { running, starts } = CALL_LIMIT;
  return defineTask<CallInput, unknown>({
    name: "call",
    limit: [
      { key: ({ key }) => key, running },
      { across: "calls", starts: `${starts.count}/${starts.perMs}ms` },
    ],
    retry: { attempts: 5, delay: "200ms" },
    timeout: { soft: "1s", hard: "1500ms" },
    run: ({ key, ms, deaf, ...input }, ctx) => {
      const startedAt = clock.monotonic();
      const { id, fence, signal } = ctx;
      const call: Call = { id, fence, process, key, ms, startedAt };
      return around(input, ctx, async () => {
        await askService(url, call, deaf ? undefined : signal);
        return undefined;
      });
    },
  });
}
