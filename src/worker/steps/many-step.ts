/**
 * A step that consists of many tasks (`ctx.map`): one for each input, or for each chunk of them.
 *
 * The inputs are read and stored first, once and for all (`map-inputs.ts`). Then the tasks start in
 * the order of their inputs, in blocks, with at most `open` of them unfinished at a time. Their ids
 * follow from their index, so an attempt that continues another one starts no task twice. There is
 * no counter: the states of the tasks tell whether all have ended. Once they have, that is
 * recorded, and the states are not checked again.
 *
 * The task sleeps on a single one of them (`sleep-plan.ts` says why) and, unless failures are
 * collected, on the first failure.
 */

import { RecordMalformedError } from "../../base/errors.ts";
import { inLanes } from "../../base/lanes.ts";
import { madeNow } from "../../base/made-now.ts";
import { keyRange } from "../../store/range.ts";
import type { Revision } from "../../store/store.ts";
import { kindOf } from "../../task/canvas-names.ts";
import type { EnqueueRequest } from "../../task/enqueuer.ts";
import { failureOf, type TaskFailure } from "../../task/failure.ts";
import { taskKey } from "../../task/keyspace.ts";
import { bellKey } from "../../task/step-keys.ts";
import type { Remembered } from "../../task/step-record.ts";
import { type MapOptions, StepFailedError, StepMisusedError } from "../../task/steps.ts";
import type { TakenInput } from "../../task/taken-input.ts";
import type { RegisteredTask } from "../../task/task.ts";
import type { StoredTask } from "../../task/task-reader.ts";
import { type Asked, NOT_BEGUN, type StepTally, type StepWork, type Wakes } from "./asked.ts";
import { childDraft, childId, childRequest, startOf, surrounded } from "./child.ts";
import { countOf, takeInputs } from "./given-inputs.ts";
import { PermitsAbove, parentRecord } from "./held-above.ts";
import { indexInStep, ManyLook, type OpenTask } from "./many-look.ts";
import { ManyResults, nameOfOne, readMany } from "./many-results.ts";
import { MANY_MAX, MapInputs, tooManyTasks } from "./map-inputs.ts";
import type { StepNature } from "./misuse.ts";
import { redriveChild } from "./redrive-child.ts";
import { type SleepPlan, wakerOf } from "./sleep-plan.ts";
import type { StepDesk, StepFacts, WantedTask } from "./step-desk.ts";
import { stepFailed } from "./step-failed.ts";
import { stopTasks } from "./stop-tasks.ts";

const BLOCK = 1_000;

/** Totals, known once the step is over. */
interface ManyFacts {
  readonly inputs: number;
  readonly failed: number;
  readonly error?: TaskFailure | undefined;
}

/** Runs the tasks of one `ctx.map`. */
export class ManyStep implements StepWork {
  readonly nature: StepNature;
  readonly #desk: StepDesk;
  readonly #asked: Asked;
  #openMax: number;
  readonly #collects: boolean;
  readonly #inputs: MapInputs;
  readonly #look: ManyLook;
  /** The request for each task, without its input. */
  readonly #draft: () => EnqueueRequest;
  /**
   * Reads the inputs that the handler gives. Once the inputs are stored, it only serves failed
   * tasks, which may get new ones after a retry.
   */
  #given: (() => ReturnType<typeof takeInputs>) | undefined;
  /** Number of tasks, if the inputs are a list that is not stored yet. */
  readonly #count: number | undefined;
  /** Number of inputs per task, if several. */
  #chunk: number | undefined;
  /** Total number of tasks, once the inputs are stored. */
  #of: number | undefined;
  #begun = 0;
  /** Tasks that had not ended at the last look. */
  #open: readonly OpenTask[] = [];
  #ended = 0;
  #bell: Revision = 0;
  /** Revision of the latest change known to this attempt; reads must not be older. */
  #since: Revision;
  /** An earlier attempt has written a record of this step. */
  #isOld = false;
  /** An attempt has waited for one of its tasks. */
  #hasWaited = false;
  /** How often reading the inputs has failed. */
  #tries = 0;
  #failed = false;
  /** Tasks that are being started and have not begun yet. */
  #missing = 0;
  /** The first id that belongs to another task. */
  #taken: string | undefined;

  constructor(
    desk: StepDesk,
    asked: Asked,
    task: RegisteredTask,
    inputs: Iterable<unknown> | AsyncIterable<unknown>,
    { as: _as, open = MANY_MAX, failures, chunk, ...options }: MapOptions,
  ) {
    const { host, with: world } = desk;
    const { id, fence } = host.attempt;
    this.#desk = desk;
    this.#asked = asked;
    this.nature = { kind: "tasks", of: kindOf(task.name) ?? task.name };
    this.#openMax = open;
    this.#collects = failures === "collect";
    this.#since = fence;
    this.#inputs = new MapInputs(desk, asked.name);
    this.#look = new ManyLook(desk, asked.name);
    childId(id, nameOfOne(asked.name, 0));
    const { total, all, chunk: decided, failed } = desk.remembered(asked.name)?.record ?? {};
    const isDecided = total !== undefined || all === 1;
    this.#chunk = isDecided ? decided : chunk;
    const facts = {
      parent: parentRecord(desk),
      priority: host.attempt.position.priority,
      options,
      isChunk: this.#chunk !== undefined,
    };
    this.#draft = madeNow(() => childDraft(task, facts));
    this.#count = isDecided ? undefined : countOf(inputs, chunk);
    const isList = total !== undefined && countOf(inputs, this.#chunk) === total;
    const mayMend = isList && failed && desk.generation > 1;
    if (isDecided && !mayMend) return;
    this.#given = madeNow(() => {
      if ((this.#count ?? 0) > MANY_MAX) throw tooManyTasks(asked.name);
      const taking = { task, chunk: this.#chunk, bytesMax: world.resultBytesMax };
      return takeInputs(inputs, { ...taking, signal: host.signal });
    });
  }

  begin(remembered: Remembered | undefined): void {
    const { record, revision } = remembered ?? {};
    this.#begun = record?.begun ?? 0;
    this.#of = record?.total ?? (record?.all === 1 ? this.#begun : undefined);
    if (this.#of !== undefined) this.#chunk = record?.chunk;
    this.#isOld = record !== undefined;
    this.#hasWaited = this.#isOld;
    // Failed tasks run again if the workflow was retried by hand.
    const again = (record?.failed ?? 0) > 0 && record?.generation !== this.#desk.generation;
    this.#tries = again ? 0 : (record?.tries ?? 0);
    if (revision !== undefined && record?.done === 1 && !again) {
      const { inputs = 0, failed = 0, error } = record;
      this.#end(revision, { inputs, failed, error });
    }
    // Tasks that were started before may still be open, so they are looked at first.
    else if (this.#begun === 0 && this.#of !== 0) this.#goOn(this.#openMax);
  }

  get leavesTasks(): boolean {
    return this.#failed;
  }

  get tally(): StepTally {
    const over = this.#asked.revision !== undefined;
    const of = this.#of ?? this.#count ?? Number.POSITIVE_INFINITY;
    const known = over ? this.#begun : of;
    return { known, ended: over ? known : this.#ended };
  }

  /** Sets the outcome, which was recorded at `revision`. */
  #end(revision: Revision, { inputs, failed, error }: ManyFacts): void {
    const { name } = this.#asked;
    if (error) {
      this.#failed = true;
      this.#asked.reject(revision, new StepFailedError(name, error));
    } else {
      const read = () => readMany(this.#desk, name, revision);
      const counts = { count: inputs, failed };
      this.#asked.resolve(revision, new ManyResults(this.#desk.with, counts, read));
    }
  }

  /** Starts up to `count` more tasks. */
  #goOn(count: number): void {
    this.#asked.lookedAt = NOT_BEGUN;
    this.#desk.during(async () => {
      try {
        this.#of ??= await this.#decide();
        if (this.#of === undefined) return;
        const began = await this.#beginUntil(Math.min(this.#begun + count, this.#of));
        if (began) this.#asked.lookedAt = 0;
      } catch (error) {
        if (error instanceof StepMisusedError) return this.#refuse(failureOf(error));
        // A later attempt may have used the inputs up. Then this write ends the present one.
        if (error instanceof RecordMalformedError) {
          await this.#desk.remember(this.#asked.name, this.#facts());
        }
        this.#asked.refuse(error);
      }
    });
  }

  /** Recorded, because other tasks may hold the permits in the next attempt. */
  async #refuse(error: TaskFailure): Promise<void> {
    const { remember, generation } = this.#desk;
    const facts = { inputs: this.#begun, failed: 1, error };
    const record = { ...this.#facts(), done: 1, ...facts, generation };
    this.#end(await remember(this.#asked.name, record), facts);
  }

  /** The step's record until it is over; `of` is absent until the inputs are stored. */
  readonly #facts = (of = this.#of): StepFacts => ({
    kind: "tasks",
    ...(of === undefined ? this.#tries > 0 && { tries: this.#tries } : { total: of }),
    ...(of !== undefined && this.#chunk !== undefined && { chunk: this.#chunk }),
    begun: this.#begun,
    ...(of === this.#begun && { all: 1 }),
  });

  /**
   * Stores the inputs and returns the number of tasks. `undefined` if a source has failed: then
   * another attempt reads it again, or the step has failed.
   */
  async #decide(): Promise<number | undefined> {
    this.#draft();
    const inputs = this.#given?.() as ReturnType<typeof takeInputs>;
    try {
      if (this.#isOld) await this.#inputs.clear();
      const of = await this.#inputs.decide(inputs(this.#begun), this.#begun, this.#facts);
      this.#given = undefined;
      return of;
    } catch (error) {
      // Needs no record: a list that is wrong fails in the same way in every attempt.
      if (this.#count !== undefined) throw error;
      const failed = { inputs: 0, failed: 1 };
      const tries = { tries: this.#tries + 1, facts: this.#facts(), failed };
      await stepFailed(this.#desk, this.#asked, error, tries);
      return undefined;
    }
  }

  /** Returns false if the store accepts no new tasks; then the next attempt continues. */
  async #beginUntil(end: number): Promise<boolean> {
    while (this.#begun < end) {
      const count = Math.min(end - this.#begun, BLOCK);
      const inputs = await this.#inputs.from(this.#begun, count);
      const wanted = await this.#wanted(inputs);
      this.#missing = wanted.length;
      await this.#desk.start(wanted);
      if (this.#taken !== undefined) throw idTaken(this.#taken);
      if (this.#missing > 0) return false;
      this.#begun += inputs.length;
      if (this.#begun < end && !this.#inputs.isUsedUp(this.#begun)) continue;
      await this.#inputs.begun(this.#begun, this.#facts());
    }
    return true;
  }

  async #wanted(inputs: readonly TakenInput[]): Promise<WantedTask[]> {
    const { with: world, host, recordWrite } = this.#desk;
    const { name } = this.#asked;
    const first = this.#begun;
    const times = { createdAt: world.world.clock.now(), nextSequence: world.nextSequence };
    const marks = { mark: [], taken: recordWrite(name, this.#facts()) };
    const draft = { ...this.#draft(), ...(this.#chunk !== undefined && { chunk: true as const }) };
    // Usually no permit is held above, and there may be thousands of inputs.
    if (draft.parent?.held) {
      const above = new PermitsAbove(world);
      for (const input of inputs) await above.requireRoom(childRequest(draft, name, input));
    }
    return surrounded(world, draft, inputs.length, async (withAdded) => {
      const added = withAdded(draft);
      return inputs.map((input, at) => {
        const id = childId(host.attempt.id, nameOfOne(name, first + at));
        return {
          id,
          start: startOf(childRequest(added, id, input), times, marks),
          begun: (revision) => {
            this.#missing -= 1;
            this.#saw(revision);
          },
          taken: (revision) => {
            this.#desk.wrote(name, revision);
            this.#taken ??= id;
          },
        };
      });
    });
  }

  async look(): Promise<void> {
    const { host, with: world } = this.#desk;
    // Read before the tasks, because later failures change it.
    const bell = await world.store.range(keyRange(bellKey(host.attempt.id)), { limit: 1 });
    this.#bell = bell.entries[0]?.modRevision ?? 0;
    const given = await this.#givenAnew();
    const since = Math.max(this.#since, bell.revision);
    const { open, ended, again, isSame } = await this.#look.read(since, given);
    this.#asked.lookedAt = bell.revision;
    this.#open = open;
    this.#ended = ended.count;
    if (again.length > 0) this.#redrive(again, isSame ? given : []);
    else this.#judge(ended);
  }

  #saw(revision: Revision): void {
    this.#since = Math.max(this.#since, revision);
  }

  /**
   * The inputs that the handler gives after a retry, if they are a list as long as before. If those
   * of the succeeded tasks are unchanged, the list was corrected, and failed tasks get their new
   * inputs.
   */
  async #givenAnew(): Promise<readonly TakenInput[]> {
    const given: TakenInput[] = [];
    if (this.#of === undefined || !this.#given) return given;
    for await (const input of this.#given()(0)) given.push(input);
    return given;
  }

  #redrive(again: readonly StoredTask[], given: readonly TakenInput[]): void {
    this.#asked.lookedAt = NOT_BEGUN;
    this.#desk.during(async () => {
      await inLanes(again, async (task) =>
        this.#saw(
          (await redriveChild(this.#desk, task, given[indexInStep(task)] ?? task.spec)) ?? 0,
        ),
      );
      this.#asked.lookedAt = 0;
    });
  }

  /** Ends the step if it is over; otherwise starts more tasks if there is room. */
  #judge({ inputs, failed, error }: ManyFacts): void {
    const { generation, during, remember } = this.#desk;
    const { name } = this.#asked;
    const stops = error !== undefined && !this.#collects;
    const left = this.#openMax - this.#open.length;
    const all = this.#begun === this.#of;
    if (stops || (all && this.#open.length === 0)) {
      const facts = { inputs, failed, ...(failed > 0 && { generation }), ...(stops && { error }) };
      const record = { ...this.#facts(), done: 1, ...facts };
      this.#asked.lookedAt = NOT_BEGUN;
      during(async () => this.#end(await remember(name, record), facts));
    } else if (!all && left > 0) {
      this.#goOn(left);
    }
  }

  /** Cancels the open tasks and starts no others in their place. */
  giveUp(): void {
    this.#openMax = 0;
    const ids = this.#open.map(({ id }) => id);
    stopTasks(this.#desk, ids);
  }

  news(): readonly string[] {
    const one = this.#waker();
    const bell = this.#collects ? [] : [bellKey(this.#desk.host.attempt.id)];
    return one ? [taskKey(one.id, "state"), ...bell] : bell;
  }

  #waker(): OpenTask | undefined {
    const isFirst = !this.#hasWaited;
    this.#hasWaited = true;
    return wakerOf(this.#open, isFirst, this.#desk.with.world.random);
  }

  sleepOn(plan: SleepPlan, wakes: Wakes): void {
    if (wakes === "none") return;
    if (!this.#collects) {
      plan.onFailures();
      plan.ringsSince(this.#bell);
    }
    if (wakes !== "own") return;
    const one = this.#waker();
    // The task's progress shows how many have ended, also while it sleeps.
    const tasks = this.#begun === 1 ? "1 task" : `${this.#begun} tasks`;
    if (one) plan.onTask(`${this.#asked.name} (${tasks})`, one.id, one.revision);
  }
}

function idTaken(id: string): StepMisusedError {
  return new StepMisusedError(
    `Another task has the id ${id}. Give the step another name by the option "as".`,
  );
}
