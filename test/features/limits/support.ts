import type { Clock } from "../../../src/base/time/clock.ts";
import type { LimitsOption } from "../../../src/task/define/limit-options.ts";
import { type BaseTask, defineTask } from "../../../src/task/define/task.ts";
import { isHeartbeatKey } from "../../../src/task/keys/keyspace.ts";
import type { World } from "../../support/world.ts";

/** What a customer wants done, and how long that takes. */
export interface Order {
  readonly tenant: string;
  readonly ms?: number;
}

/** The key of an order. */
export const byTenant = (order: Order): string => order.tenant;

/** A task that notes how many like it run at once, by tenant, and in which order they start. */
export interface CountingTask {
  readonly task: BaseTask<Order>;
  readonly now: ReadonlyMap<string, number>;
  readonly most: ReadonlyMap<string, number>;
  readonly order: readonly string[];
  /** When each started. */
  readonly starts: readonly number[];
}

/** Makes a {@link CountingTask}. */
export function countingTask(
  clock: Clock,
  limit: LimitsOption<Order>,
  name: string = "order",
): CountingTask {
  const now = new Map<string, number>();
  const most = new Map<string, number>();
  const order: string[] = [];
  const starts: number[] = [];
  const task = defineTask<Order>({
    name,
    limit,
    run: async ({ tenant, ms = 100 }) => {
      const running = (now.get(tenant) ?? 0) + 1;
      now.set(tenant, running);
      most.set(tenant, Math.max(most.get(tenant) ?? 0, running));
      order.push(tenant);
      starts.push(clock.now());
      await new Promise<void>((resolve) => clock.after(ms, resolve));
      now.set(tenant, (now.get(tenant) ?? 1) - 1);
    },
  });
  return { task, now, most, order, starts };
}

/** The keys of all permits that are out. */
export function permitsIn({ storage }: World): string[] {
  const { entries } = storage.range({ start: "permit/", end: "permit0" }, {});
  return entries.map(({ key }) => key).filter((key) => !isHeartbeatKey(key));
}
