/** A node that has lost the program of its work, and the check that its peers survive that: A20. */
import { CommandNotFoundError } from "../../src/kinds/command/command-errors.ts";
import { markNotStarted } from "../../src/kinds/rpc/start-failures.ts";
import { chanceFor } from "../engine/chance.ts";
import type { TaskStep } from "../oracle/task-step.ts";
import type { Fleet } from "./fleet.ts";
import type { Journal } from "./journal.ts";
import type { SimNode } from "./node.ts";

/** The kinds of tasks that have a retry policy, and its attempts. */
const RETRIED = ["work", "format", "timed", "once", "scrub"];
const ATTEMPTS = 3;

/** Takes the program from one node, or from two, for the first `ms`. */
export function planMissingProgram(fleet: Fleet, ms: number): void {
  const chance = chanceFor(fleet.seed, "missing program");
  takeProgram(fleet, [chance.pick(fleet.nodes), chance.pick(fleet.nodes)], ms);
}

/** Takes the program from these nodes for `ms`, and starts the check. */
export function takeProgram(fleet: Fleet, nodes: readonly SimNode[], ms: number): void {
  const { scheduler, journal } = fleet;
  for (const node of new Set(nodes)) {
    scheduler.note(`incident: ${node.name} loses its program`);
    node.startError = () => markNotStarted(new CommandNotFoundError("Program not found: work."));
    scheduler.after(ms, () => {
      node.startError = undefined;
    });
  }
  journal.events.on("change", (step) => checkFailure(journal, step));
}

function checkFailure(journal: Journal, { id, before, next }: TaskStep): void {
  if (before?.state !== "running" || next?.state !== "failed") return;
  const kind = journal.kindOf(id);
  if (next.error?.code !== "COMMAND_NOT_FOUND" || !RETRIED.includes(kind)) return;
  if (kind !== "scrub" && !journal.jobOf(id).labels) return;
  const { attempt, lost = 0, spent = 0 } = before;
  if (attempt - lost - spent < ATTEMPTS) {
    journal.fail("A20", id, "it fails with attempts left, because a node lacks its program");
  }
}
