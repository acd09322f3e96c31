/** Plans written by hand: two or three processes, a few acts, and the relevant faults. */
import type { DelayOptions } from "../../src/task/define/enqueue-options.ts";
import type { WorkerOptions } from "../../src/worker/worker-options.ts";
import { NO_FAULTS } from "../network/faults.ts";
import { type Act, PADDING } from "./acts.ts";
import type { FlowInput, Part, Stage } from "./flows.ts";
import type { Input, Move } from "./handlers.ts";
import type { Cast, Plan, Step } from "./plan-data.ts";

/** Options of {@link definePlan}; all have defaults. */
export interface PlanOptions extends Partial<Omit<Plan, "seed" | "steps">> {
  /** Without an `actor`, the `user` executes it. */
  readonly steps: readonly (Omit<Step, "actor"> & { readonly actor?: string })[];
}

const BUSY_MS = 10_000;

/** A plan with a `user` and the processes in `cast`: by default a `beat` and a `worker`. */
export function definePlan({ cast = CAST, steps, ...rest }: PlanOptions): Plan {
  return {
    seed: 1,
    cast: [{ name: "user", role: { kind: "producer" } }, ...cast],
    steps: steps.map((step) => ({ actor: "user", ...step })),
    rates: NO_FAULTS,
    incidents: [],
    busyMs: BUSY_MS,
    clean: false,
    ...rest,
  };
}

/** A Beat that starts at the time `from`. */
export function beat(name: string, { from = 0 }: Pick<Cast, "from"> = {}): Cast {
  return { name, role: { kind: "beat" }, from };
}

/** A worker of queue `a` with a short lease that starts at the time `from`. */
export function worker(name: string, how: WorkerOptions & Pick<Cast, "from"> = {}): Cast {
  const { from = 0, ...options } = how;
  const usual: WorkerOptions = {
    queues: ["a"],
    concurrency: 2,
    leaseTtl: "2s",
    drain: "500ms",
    awake: 0,
  };
  return { name, role: { kind: "worker", options: { ...usual, ...options }, beat: false }, from };
}

/** Options of {@link order}. */
export interface OrderOptions extends DelayOptions {
  /** The kind of task, see `KINDS`. Default `"plain"`, which is not retried. */
  readonly name?: string;
  /** What successive calls of its handler do; later ones succeed. */
  readonly moves?: readonly Move[];
  /** Whether its spec is too large to be copied into an index. */
  readonly large?: boolean;
}

/** Enqueues `t{n}` in queue `a`, with a retention beyond the end of the plan. */
export function order(n: number, how: OrderOptions = {}): Act & { readonly kind: "enqueue" } {
  const { name = "plain", moves = [], large = false, ...options } = how;
  return {
    kind: "enqueue",
    name,
    input: { n, moves, ...(large ? { padding: PADDING } : {}) },
    options: { id: `t${n}`, queue: "a", retention: "1h", ...options },
    wait: false,
  };
}

/** The same for a task with steps. */
export function flow(n: number, stages: readonly Stage[], how: OrderOptions = {}): Act {
  const { input, ...act } = order(n, { ...how, name: "flow" });
  const program: FlowInput = { ...input, stages };
  return { ...act, input: program satisfies Input };
}

/** Steps that a handler of {@link flow} requests together; it waits for all of them. */
export function all(...parts: readonly Part[]): Stage {
  return { waits: "all", parts };
}

/** The same, but the handler continues as soon as one fails. */
export function together(...parts: readonly Part[]): Stage {
  return { waits: "together", parts };
}

/** The same, but the handler continues with the first one. */
export function first(...parts: readonly Part[]): Stage {
  return { waits: "first", parts };
}

const CAST: readonly Cast[] = [beat("beat"), worker("worker")];
