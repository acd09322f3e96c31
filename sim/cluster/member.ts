import type { SpecRecord } from "../../src/task/records/records.ts";
import type { PlannedWorker } from "./plan.ts";

/** What one worker really does, whatever it has told the store. */
export class Member {
  readonly name: string;
  readonly planned: PlannedWorker;
  readonly queues: readonly string[];
  /** The handlers that use a slot. */
  readonly handlers: Set<{ readonly queue: string }> = new Set();
  /** Its id, while it is registered. */
  id: string | undefined;
  health: "responsive" | "frozen" | "dead" = "responsive";
  isDraining = false;
  resumedAt: number = Number.NEGATIVE_INFINITY;

  constructor(name: string, planned: PlannedWorker) {
    this.name = name;
    this.planned = planned;
    this.queues = planned.queues ?? ["default"];
  }

  /** Whether it is expected to take tasks. */
  get isActive(): boolean {
    return this.id !== undefined && this.health === "responsive" && !this.isDraining;
  }

  get isFull(): boolean {
    return this.handlers.size >= this.planned.concurrency;
  }

  /** Whether it has the task's queue and type. */
  serves({ queue, name }: SpecRecord): boolean {
    return this.queues.includes(queue) && !this.planned.lacks?.some((type) => type === name);
  }

  slotsUsedBy(queue: string): number {
    return [...this.handlers].filter((handler) => handler.queue === queue).length;
  }

  toString(): string {
    const words = [
      `${this.name} ${this.handlers.size}/${this.planned.concurrency}`,
      this.isFull && "full",
      this.health !== "responsive" && this.health,
      this.isDraining && "draining",
      this.id === undefined && "unregistered",
    ];
    return words.filter(Boolean).join(" ");
  }
}
