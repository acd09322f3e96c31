/**
 * Takes tasks, as many as there are free slots, and passes them to the executor.
 *
 * Tasks come from the windows of the shards and lines that this worker follows (`picker.ts`), so
 * one worker alone picks strictly by priority and the order of enqueueing. `turns/` divides the
 * tasks among several workers. Idle tasks are taken last.
 *
 * Takes are committed in batches, a few of them in parallel. Slots are occupied before a take is
 * sent, and freed for each task that another worker got. A queue with strict order has one take
 * under way at a time, because takes can overtake each other.
 *
 * If other tasks wait without a slot, one idle task is given back for each, if its `preempt` option
 * allows that. While such idle tasks run, searches continue even if all slots are in use, and
 * nothing is taken ahead (`take-ahead.ts`), because they make room only for tasks that wait in
 * queues.
 *
 * A take is guarded by the worker's session, so nothing more is taken after the session is lost. A
 * take whose answer was lost is sent again until the answer is known or the session is lost. In the
 * second case, a rescuer finds under `hand/` what was taken after all, as it does if the process
 * dies between the commit and the first call of a handler. If a take is refused because the
 * settings of its queue have changed, its tasks go back to their windows, and the settings are
 * noted. If it fails for another reason, they go back after a pause, and the worker's audit of
 * `hand/` finds those that an earlier copy has taken.
 */
import { onAbort } from "../../base/async/aborted.ts";
import { pause } from "../../base/async/loop.ts";
import { Wakeup } from "../../base/async/wakeup.ts";
import { publish } from "../../base/events/events.ts";
import { outside } from "../../base/events/outside.ts";
import { nextTurn } from "../../base/time/clock.ts";
import { settleRefused } from "../../broker/moves/refused-takes.ts";
import {
  type HeldBack,
  mayPass,
  type ReadyEntry,
  type TakerFacts,
  takeBatch,
  takenTogether,
} from "../../broker/moves/take.ts";
import { commitUntilKnown } from "../../coordination/commit-until-known.ts";
import type { Session } from "../../coordination/session.ts";
import type { Revision } from "../../store/store.ts";
import type { Attempt } from "../../task/attempts/attempt.ts";
import type { EndedTrees } from "./ended-trees.ts";
import { PermitAsks } from "./limits/permit-asks.ts";
import type { PermitView } from "./limits/permit-view.ts";
import { fullQueues, hasSlotForIdle, isStrict, roomIn, together } from "./may-start.ts";
import { NextTaker } from "./next-taker.ts";
import { type Picked, Picker, type PickerDeps, type Pressure, pickedMax } from "./picker.ts";
import { Probation } from "./probation.ts";
import { ownSlot, type SlotHandle, sharedSlot } from "./slot-handle.ts";
import type { SlotCallbacks } from "./slots.ts";
import type { TakenBatches } from "./taken-batches.ts";
import type { TaskBatch } from "./task-batch.ts";
import { TaskBatches } from "./task-batches.ts";
import { Helping, type HelpingDeps } from "./turns/helping.ts";
import type { OwnMark } from "./turns/own-mark.ts";
import { UnusedSlots, type UnusedSlotsDeps } from "./unused-slots.ts";

const TAKES_IN_FLIGHT = 3;
const FAILED_PAUSE_MS = 1_000;

/** Context of a {@link Taker}, without what it creates itself. */
export interface TakerDeps
  extends Omit<HelpingDeps & UnusedSlotsDeps, "batches" | "helping" | "probation" | "strictTakes"> {
  readonly worker: string;
  readonly release: string | undefined;
  readonly session: Session;
  readonly takenBatches: TakenBatches;
  readonly permits: PermitView;
  readonly endedTrees: EndedTrees;
  readonly mark: OwnMark;
  /** The longest delay of the event loop in the last sample of the host. */
  eventLoopDelayMs(): number;
  /** The revision at which this worker's app last put a task into a queue. */
  enqueuedAt(): Revision;
  /** Gives back as many idle tasks as these tasks need slots. */
  preempt(pressure: Pressure): void;
  /** Runs a taken task in its slot and records the outcome. Never rejects. */
  run(attempt: Attempt, slot: SlotHandle, batch?: TaskBatch): Promise<void>;
  /** Gives a taken task back without running it. Never rejects. */
  giveBack(attempt: Attempt): Promise<void>;
}

/** When tasks were picked, and the revisions of their queues' settings then. */
interface PickFacts {
  readonly at: number;
  readonly settings: ReadonlyMap<string, Revision>;
}

/** The answer to a take. */
interface Answered {
  /** Attempts that have begun for certain. */
  readonly attempts: readonly Attempt[];
  /** Tasks that may have been taken although their take was refused. */
  readonly held: readonly HeldBack[];
  /** Finds out which of those were taken. */
  settle(): Promise<readonly Attempt[]>;
}

const NOTHING_TAKEN: Answered = { attempts: [], held: [], settle: async () => [] };

/** The loop that takes tasks for a worker. */
export class Taker {
  /** Ends tasks, and takes those that become ready by that. */
  readonly next: NextTaker;
  readonly #deps: TakerDeps & PickerDeps;
  readonly #wakeup = new Wakeup();
  readonly #takes = new Set<Promise<void>>();
  readonly #picker: Picker;
  /** Queues with strict order from which a take is under way. */
  readonly #strictTakes = new Set<string>();
  readonly #helping: Helping;
  readonly #asks: PermitAsks;
  readonly #freePlaces: UnusedSlots;
  /** The revision at which this worker last made its takes void; see `refused-takes.ts`. */
  #refusedAt: Revision = 0;
  #isTaking = false;

  constructor(deps: TakerDeps) {
    const wake = () => this.wake();
    const own = {
      batches: new TaskBatches(deps),
      probation: new Probation(deps.runtime.clock, wake),
      strictTakes: this.#strictTakes,
    };
    this.#helping = new Helping({ ...deps, ...own }, wake);
    this.#deps = { ...deps, ...own, helping: this.#helping };
    this.#picker = new Picker(this.#deps);
    this.#freePlaces = new UnusedSlots(this.#deps);
    this.#asks = new PermitAsks({ ...deps, clock: deps.runtime.clock, wake });
    deps.permits.listen((pool) => {
      if (deps.permits.wants.any(pool)) this.wake();
    });
    this.next = new NextTaker({
      ...this.#deps,
      picker: this.#picker,
      occupied: () => this.#updateMark(true),
      slotCallbacks: this.#slotCallbacks,
      isOpen: () => this.#isTaking && deps.settings.known,
      taker: () => this.#facts(),
      voided: (refusedAt) => this.#voided(refusedAt),
    });
  }

  /** Whether more slots would let more tasks run. */
  get wantsSlots(): boolean {
    return this.#deps.settings.known && this.#picker.wantsSlots;
  }

  /** Whether a take was refused for a reason that may pass, which is noted under `hand/`. */
  get wasRefused(): boolean {
    return this.#refusedAt > 0;
  }

  /** Wakes the loop: there may be something to take, or a free slot. */
  wake(): void {
    this.#wakeup.wake();
  }

  /** Takes until `signal` aborts, then waits for the takes under way. */
  async run(signal: AbortSignal): Promise<void> {
    const { settings } = this.#deps;
    const stop = () => {
      this.#isTaking = false;
    };
    // Each wait below shares this listener, instead of adding and removing one.
    const forget = onAbort(signal, stop);
    this.#isTaking = !signal.aborted;
    try {
      while (!signal.aborted) {
        const room = this.#isWorthTaking() || this.#deps.canPreempt();
        const takes = this.#takes.size;
        const fills = settings.known && room && takes < TAKES_IN_FLIGHT;
        if (fills) this.#fill(signal);
        this.#helping.update(fills);
        this.#updateMark(this.#takes.size > takes);
        if (settings.known && this.#deps.canPreempt()) {
          for (const pressure of this.#picker.pressures()) this.#deps.preempt(pressure);
          const { wants } = this.#deps.permits;
          if (wants.any()) this.#deps.preempt({ count: Number.POSITIVE_INFINITY, permits: wants });
        }
        if (settings.known) this.#askForPermits();
        if (settings.known && this.#takes.size === 0) this.#freePlaces.look();
        await this.#wakeup.wait(signal);
        // Under load, the bell rings many times in one turn of the event loop.
        if (this.#takes.size > 0) await nextTurn(this.#deps.runtime.clock);
      }
    } finally {
      forget();
      stop();
      this.#deps.probation.end();
      this.#asks.end();
      this.#freePlaces.end();
      await Promise.all(this.#takes);
      // After an error, this loop begins again.
      if (signal.aborted) await this.next.close();
      this.#deps.slots.clear();
      this.#deps.batches.clear();
    }
  }

  /** While a take is under way, a few slots can wait: a small take costs as much as a large one. */
  #isWorthTaking(): boolean {
    const wanted = Math.min(pickedMax(this.#deps.store), this.#deps.slots.takenMax / 4);
    const takeable = this.#takeable + this.#deps.batches.room;
    return takeable > 0 && (this.#takes.size === 0 || takeable >= wanted);
  }

  get #takeable(): number {
    const { slots, canPreempt } = this.#deps;
    return canPreempt() || this.#strictTakes.size > 0 ? slots.free : slots.takeable;
  }

  /** Starts as many takes as slots and windows allow. */
  #fill(signal: AbortSignal): void {
    for (const follower of this.#deps.followers()) {
      // It rings when it has read on, or when a failed read should be repeated.
      follower.refillSoon();
    }
    this.#takeFromWindows(false, signal);
    if (this.#deps.hasRoom()) this.#takeFromWindows(true, signal);
    this.#deps.batches.hurryHolders((pool) =>
      this.#deps.followers().some(({ window }) => window.waitsFor?.(pool)),
    );
  }

  /** Tells the other workers whether this one has room. `isTaking`: a take has just begun. */
  #updateMark(isTaking: boolean): void {
    const { mark, slots, hasRoom } = this.#deps;
    if (!mark.isShared || this.#helping.delaysTake) return;
    const queues = fullQueues(this.#deps);
    const takesIdle = hasRoom() && hasSlotForIdle(this.#deps);
    // With quick handlers, slots are filled and freed faster than a mark reaches the others.
    const isQuick = slots.takenMax > slots.capacity;
    const joinsCommit = !isQuick && (isTaking || slots.recording > 0);
    mark.set(mark.leavesIdleTasks(takesIdle) ? { queues, idle: 1 } : { queues }, joinsCommit);
  }

  /** Asks idle tasks for the permits of tasks that have a slot here, or would get one. */
  #askForPermits(): void {
    const { followers, slots, canPreempt } = this.#deps;
    const mayMakePlace = canPreempt();
    const places = slots.free || Number(mayMakePlace);
    const isOpen = (queue: string) => roomIn(queue, this.#deps) >= Number(!mayMakePlace);
    this.#asks.update(places, function* (pool) {
      for (const { queue, window } of followers()) {
        if (window.neededOf && isOpen(queue)) yield* window.neededOf(pool);
      }
    });
  }

  #takeFromWindows(withIdle: boolean, signal: AbortSignal): void {
    while (this.#takes.size < TAKES_IN_FLIGHT && !signal.aborted) {
      const entries = this.#picker.pick(this.#takeable, withIdle);
      if (entries.length === 0) break;
      this.#take(entries, signal);
    }
  }

  #take(found: readonly Picked[], signal: AbortSignal): void {
    const now = together(found, this.#deps);
    for (const picked of takenTogether(now)) this.#takeBatch(picked, signal);
  }

  #takeBatch(picked: readonly Picked[], signal: AbortSignal): void {
    const { runtime, batches, probation } = this.#deps;
    const queues = picked.map(({ entry }) => entry.position.queue);
    const strict = queues.filter((queue) => isStrict(queue, this.#deps));
    for (const queue of strict) this.#strictTakes.add(queue);
    const places = batches.occupy(picked.map(({ entry }) => entry));
    if (probation.suspect) batches.hurry();
    let open = picked;
    const begin = (attempts: readonly Attempt[], unsure: readonly HeldBack[]) => {
      const kept = new Set([...attempts, ...unsure.map(({ entry }) => entry.record)].map(idOf));
      const lost = open.filter(({ entry }) => !kept.has(entry.record.id));
      for (const { entry } of lost) probation.ended(entry.record.id);
      places.release(lost.map(({ entry }) => entry));
      places.slot(attempts, this.#slotCallbacks);
      open = open.filter(({ entry }) => unsure.some((each) => each.entry === entry));
    };
    // The take is guarded by the settings under which it was picked, however long a charge takes.
    const settings = new Map(
      queues.map((queue) => [queue, this.#deps.settings.of(queue).revision]),
    );
    const pick = { at: runtime.clock.monotonic(), settings };
    const charged = async () => {
      const fits = await this.#charge(picked);
      const unpaid = picked.filter((_, at) => !fits[at]);
      open = picked.filter((_, at) => fits[at]);
      for (const { entry, putBack } of unpaid) {
        putBack();
        probation.ended(entry.record.id);
      }
      places.release(unpaid.map(({ entry }) => entry));
      return open.length === 0 ? NOTHING_TAKEN : this.#commit(open, pick);
    };
    const hasCosts = picked.some(({ entry }) => entry.permits?.costs);
    const take = (hasCosts ? charged() : this.#commit(picked, pick))
      .then(async ({ attempts, held, settle }) => {
        places.answered();
        begin(attempts, held);
        if (held.length > 0) begin(await settle(), []);
      })
      .catch(async (error: unknown) => {
        // A charge ends with the session, which is reported already.
        if (!this.#deps.session.lost.aborted)
          publish("etask:loop:failed", { loop: "taker", error });
        await pause(runtime, FAILED_PAUSE_MS, signal);
        for (const { entry, putBack } of open) {
          putBack();
          probation.ended(entry.record.id);
        }
        places.release(open.map(({ entry }) => entry));
      })
      .finally(() => {
        this.#takes.delete(take);
        for (const queue of strict) this.#strictTakes.delete(queue);
        this.wake();
      });
    this.#takes.add(take);
  }

  /** Charges the budgets of tasks, and tells for each whether it fits. Waits for all charges. */
  async #charge(picked: readonly Picked[]): Promise<readonly boolean[]> {
    const charges = picked.map(({ entry }) => this.#deps.permits.charge(entry));
    await Promise.allSettled(charges);
    return Promise.all(charges);
  }

  /**
   * Sends a take. Some tasks may have been taken although their take was refused; `settle` finds
   * out which, while those taken for certain start.
   */
  async #commit(picked: readonly Picked[], pick: PickFacts): Promise<Answered> {
    const { store, runtime, session, takenBatches } = this.#deps;
    const batch = takenBatches.begin();
    const taker = {
      ...this.#facts(),
      settingsRevision: (queue: string) => pick.settings.get(queue) ?? 0,
    };
    const entries = picked.map(({ entry }) => entry);
    const take = takeBatch(taker, batch, entries, runtime.clock.now());
    const results = await commitUntilKnown(store, take.parts, runtime, session.lost).catch(
      (error: unknown) => {
        takenBatches.failed(batch);
        throw error;
      },
    );
    const heldBack = take.heldBack(results);
    const held = heldBack.filter(mayPass);
    const attempts = take.attempts(results);
    const ms = runtime.clock.monotonic() - pick.at;
    this.#deps.turns.storeTimes.took(ms);
    const isTimed = ({ permits }: ReadyEntry) => permits?.startBy !== undefined || permits?.costs;
    if (entries.some(isTimed)) this.#deps.permits.took(ms);
    const unsure = new Set(held.map(({ entry }) => entry));
    const sure = entries.filter((entry) => !unsure.has(entry));
    this.#notePermits(sure, attempts, heldBack);
    const rest = takenBatches.taken(
      batch,
      [...attempts, ...held.map(({ entry }) => entry.record)].map(idOf),
    );
    if (rest.length > 0) store.commit(rest).catch(() => {});
    this.#putBack(
      picked,
      heldBack.filter(({ entry }) => !unsure.has(entry)),
    );
    const settle = async () => {
      const late = await settleRefused(store, runtime, taker, { take, held, lost: session.lost });
      this.#voided(late.refusedAt);
      this.#deps.permits.note(late.found, late.foundAt);
      const isTaken = (id: string) => late.attempts.some((attempt) => attempt.id === id);
      const waiting = held.filter(
        ({ entry, waits }) => waits && !late.isGone && !isTaken(entry.record.id),
      );
      this.#deps.endedTrees.refused(waiting);
      this.#notePermits([...unsure], late.attempts, waiting);
      // Without a session nothing was found out, so the rescuer needs the entry under `hand/`.
      for (const { record } of late.isGone ? [] : unsure) {
        const last = isTaken(record.id) ? [] : takenBatches.ended(batch, record.id, false);
        if (last.length > 0) store.commit(last).catch(() => {});
      }
      this.#putBack(picked, waiting);
      return late.attempts;
    };
    return { attempts, held, settle };
  }

  #facts(): TakerFacts {
    const { worker, release, session, settings } = this.#deps;
    const settingsRevision = (queue: string) => settings.of(queue).revision;
    return {
      worker,
      release,
      alive: session.alive(),
      settingsRevision,
      refusedAt: this.#refusedAt,
    };
  }

  #voided(refusedAt: Revision): void {
    this.#refusedAt = Math.max(this.#refusedAt, refusedAt);
  }

  /**
   * Notes which tasks got their permits. Tasks that wait keep theirs reserved until they are put
   * back.
   */
  #notePermits(
    entries: readonly ReadyEntry[],
    taken: readonly Attempt[],
    waiting: readonly HeldBack[],
  ): void {
    const { permits } = this.#deps;
    if (!entries.some((entry) => entry.permits)) return;
    const fences = new Map(taken.map(({ id, fence }) => [id, fence]));
    for (const entry of entries) {
      const { permits: its, record } = entry;
      const fence = fences.get(record.id);
      if (!its) continue;
      if (fence !== undefined) permits.taken(its, fence);
      else if (!waiting.some((held) => held.entry === entry)) permits.release(its);
    }
  }

  #putBack(picked: readonly Picked[], heldBack: readonly HeldBack[]): void {
    for (const { entry, settings, revision, refusedAt } of heldBack) {
      this.#voided(refusedAt);
      this.#deps.settings.note(entry.position.queue, settings, revision);
      picked.find((each) => each.entry === entry)?.putBack();
    }
  }

  readonly #slotCallbacks: SlotCallbacks = {
    begin: (attempt, batch) => {
      const { slots, run, probation } = this.#deps;
      const left = () => probation.ended(attempt.id);
      const { id, position } = attempt;
      const slot = batch ? sharedSlot(batch, id, left) : ownSlot(slots, position.queue, left);
      // A slot is freed or filled in the context of another task, or of a caller.
      outside(() => run(attempt, slot, batch)).finally(() => (batch ?? slots).recorded());
    },
    giveBack: (attempt) => {
      const { slots, giveBack, probation } = this.#deps;
      giveBack(attempt).finally(() => {
        probation.ended(attempt.id);
        slots.release([attempt.position.queue]);
      });
    },
  };
}

function idOf({ id }: { readonly id: string }): string {
  return id;
}
