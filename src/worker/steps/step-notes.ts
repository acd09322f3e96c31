import { keyUnchanged, put, type Write } from "../../store/part.ts";
import type { Revision } from "../../store/store.ts";
import { WITH_STEPS } from "../../task/form.ts";
import { stepKey } from "../../task/step-keys.ts";
import type { Asked } from "./asked.ts";
import type { StepDesk, StepFacts } from "./step-desk.ts";
import type { StepMemory } from "./step-memory.ts";
import type { StepWriter } from "./step-writer.ts";

/** The steps of an attempt, as far as their records need them. */
interface NotingDesk extends Pick<StepDesk, "host" | "with" | "generation"> {
  /** The attempt is over. */
  readonly isClosed: boolean;
  asked(name: string): Asked | undefined;
}

/** Records the steps of one attempt. */
export class StepNotes {
  readonly #desk: NotingDesk;
  readonly #memory: StepMemory;
  readonly #writer: StepWriter;
  /** The latest write that is under way for each step. */
  readonly #writing = new Map<string, Promise<Revision>>();

  constructor(desk: NotingDesk, memory: StepMemory, writer: StepWriter) {
    this.#desk = desk;
    this.#memory = memory;
    this.#writer = writer;
  }

  /** The write that stores a step's record. */
  write(name: string, facts: StepFacts): Write {
    const { host, generation, with: world } = this.#desk;
    const { id, fence } = host.attempt;
    const { kind, ...rest } = facts;
    const own = this.#desk.asked(name)?.facts;
    const later = generation > 1 ? { generation } : undefined;
    const at = world.world.clock.now();
    const record = { kind, at, fence, ...own, ...later, ...rest };
    return put(stepKey(id, name), WITH_STEPS.encode(record));
  }

  /** See {@link StepDesk.remember}. */
  remember(name: string, facts: StepFacts, also: readonly Write[]): Promise<Revision> {
    // The records of one step are written in order, each guarded by the one before.
    const write = () => this.#store(name, facts, also);
    const written = this.#writing.get(name)?.then(write, write) ?? write();
    const forget = () => this.#writing.get(name) === written && this.#writing.delete(name);
    this.#writing.set(name, written);
    written.then(forget, forget);
    return written;
  }

  async #store(name: string, facts: StepFacts, also: readonly Write[]): Promise<Revision> {
    if (this.#desk.isClosed) throw new Error("Its attempt is over, so nobody wants to know.");
    const write = this.write(name, facts);
    const before = this.#memory.writtenAt(name);
    // A late copy of this write must not move the record to a later revision.
    const guards = [keyUnchanged(write.key, before)];
    const revision = await this.#writer.write([write, ...also], guards);
    this.#memory.wrote(name, revision);
    return revision;
  }

  /** Records the times and signals for which steps wait, ahead of all later writes. */
  waits(steps: readonly Asked[]): void {
    for (const each of steps) {
      const facts = each.unnoted();
      // It fails only if the attempt is over, or the step's next write fails, too.
      if (facts) this.remember(each.name, facts, []).catch(() => {});
    }
  }
}
