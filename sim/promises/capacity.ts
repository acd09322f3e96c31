/**
 * When a worker could have started a waiting task. Whatever may have been in the way counts, so the
 * remaining time is certain.
 */
import { callsOf, effectOf, type Possible } from "./calls.ts";
import { disturbances, isLost, RESCUE_MS, rescueSpan, unlistedSpans, warySpans } from "./faults.ts";
import type { Journal, Limit, Order, Phase, Process, Task } from "./journal.ts";
import {
  limitNumbers,
  limitPauses,
  queuePauses,
  queueSlots,
  semaphoreOf,
  typePauses,
} from "./settings.ts";
import {
  atLeast,
  byStart,
  covers,
  extended,
  longest,
  NEVER,
  overlaps,
  type Span,
  within,
  without,
} from "./spans.ts";
import { deadlineOf, heldSpan, isEnd } from "./tasks.ts";

/** The time in which a worker reacts to a change. */
export const PROMPT_MS = 250;
/** The same while another worker is frozen or dead. */
export const UNRESPONSIVE_MS = 2_000;
/** A request or its answer is under way for at most this long. */
const REQUEST_MS = 5;
/** The time for which a worker leaves a retry to the others. */
export const HANDOFF_MS = 1_500;
/** The usual margin of a start under a rate limit, and the longest. */
const MARGIN_MS_MIN = 25;
const MARGIN_MS_MAX = 10_000;
/** A task with this many lost workers may run alone. */
const SUSPECT_FROM = 2;

/** The waits and takes of a journal, and what was in the way of each wait. */
export class Capacity {
  readonly journal: Journal;
  /** The pending phases of tasks that are not idle work. */
  readonly waits: readonly Phase[];
  /** All running phases, in order. */
  readonly takes: readonly Phase[];
  /** The queues that have tasks under each limit. */
  readonly #queuesOf = new Map<string, Set<string>>();
  readonly #known = new Map<string | Phase, readonly Span[]>();

  constructor(journal: Journal) {
    this.journal = journal;
    const phases = journal.tasks.flatMap((task) => task.phases).sort(byStart);
    this.waits = phases.filter(({ state, task }) => state === "pending" && !task.isIdle);
    this.takes = phases.filter(({ holder }) => holder);
    for (const { queue, limits } of phases) {
      for (const { name } of limits) {
        this.#queuesOf.set(name, (this.#queuesOf.get(name) ?? new Set<string>()).add(queue));
      }
    }
  }

  /** The workers of a phase's queue, whether or not they know its type. */
  workersOf({ queue }: Phase): Process[] {
    return this.journal.processes.filter(({ slots, queues }) => slots && queues.includes(queue));
  }

  /** When a task waits for nothing but a slot and its permits. */
  unpaused(wait: Phase): Span[] {
    const { task, queue, limits } = wait;
    const pauses = this.#once(`pauses of ${queue}`, () =>
      queuePauses(this.journal, queue).filter(({ value }) => value),
    );
    const ofType = this.#once(`pauses of type ${task.name}`, () =>
      typePauses(this.journal, task.name).filter(({ value }) => value),
    );
    const ofLimits = limits.flatMap((limit) =>
      this.#once(
        `pauses of pool ${semaphoreOf(limit)}`,
        () => limitPauses(this.journal, limit).may,
      ),
    );
    const until = Math.min(
      wait.until,
      this.journal.endedAt,
      deadlineOf(task),
      abandonedAt(this.journal, wait),
    );
    return without({ from: wait.from, until }, [...pauses, ...ofType, ...ofLimits]);
  }

  /** When a task waits for nothing but a slot. */
  allowed(wait: Phase): readonly Span[] {
    return this.#once(wait, () => {
      const full = wait.limits.flatMap((limit) => this.#full(limit));
      return this.unpaused(wait).flatMap((span) => without(span, full));
    });
  }

  /** When a worker has no slot for a queue. */
  occupied(worker: Process, queue: string): readonly Span[] {
    return this.#once(`${worker.name} for ${queue}`, () => {
      const own = this.takes.filter(({ holder }) => holder?.process === worker);
      const ofQueue = own.filter((take) => take.queue === queue).map(heldSpan);
      return [
        ...atLeast(worker.slots, own.map(heldSpan)),
        ...reached(queueSlots(this.journal, queue), (count) => atLeast(count, ofQueue)),
      ];
    });
  }

  /** When a worker runs a task that may crash it, or has one of those to start. */
  besideSuspect(worker: Process): readonly Span[] {
    return this.#once(`suspects of ${worker.name}`, () =>
      this.takes.filter((take) => take.holder?.process === worker && isSuspect(take)),
    );
  }

  /** Whether a worker may leave a task to the others, because it or a step has failed there. */
  mayLeave(worker: Process, wait: Phase): boolean {
    const hasFailed = wait.task.phases.some(
      (phase) => phase.holder?.process === worker && phase.from < wait.from && hadError(phase),
    );
    return hasFailed && this.workersOf(wait).length > 1;
  }

  /** When a rate of the task may be used up by starts, including their margins. */
  margins({ limits }: Phase): Span[] {
    const rates = limits.filter(({ kind }) => kind === "starts");
    return rates.flatMap((limit) =>
      this.#once(`margins of ${semaphoreOf(limit)}`, () =>
        this.#usedUp(limit, (take) => this.#marginMs(take)),
      ),
    );
  }

  #marginMs(take: Phase): number {
    const worker = take.holder?.process as Process;
    const earlier = this.takes.filter(
      ({ holder, task, from, limits }) =>
        holder?.process === worker &&
        task.name === take.task.name &&
        from < take.from &&
        limits.some(({ kind }) => kind === "starts"),
    );
    // The worker has learned nothing from tasks that are still on their way to a handler.
    const last = earlier.findLast(({ runs: [run] }) => run && run.from + PROMPT_MS < take.from);
    const since = { from: last?.from ?? worker.from, until: take.from };
    const slow = [...this.#disturbances(worker), ...this.#wary(worker)];
    if (slow.some((span) => overlaps(span, since))) return MARGIN_MS_MAX;
    const isBatched = [take, ...earlier].some(({ runs }) => runs[0]?.isBatched);
    const waits = earlier
      .filter(({ from, task }) => isBatched || from >= since.from || task === take.task)
      .map(({ from, until, runs }) => ({ from, until: runs[0]?.from ?? until }));
    return Math.min(MARGIN_MS_MAX, Math.max(MARGIN_MS_MIN, 2 * longest(waits)));
  }

  /** When faults may delay a worker's take of a task. */
  disturbed(worker: Process, wait: Phase): Span[] {
    const peers = this.unresponsivePeers(worker, wait);
    const unlisted = this.#once(`gaps of ${worker.name}`, () =>
      unlistedSpans(this.journal, worker),
    );
    return [
      ...this.#disturbances(worker),
      ...unlisted,
      ...this.#waryOfPeers(worker, wait),
      ...atLeast(2, peers),
      ...this.#stuckPermits(wait),
    ];
  }

  /** A wary worker waits longer only for peers that are listed. */
  #waryOfPeers(worker: Process, wait: Phase): readonly Span[] {
    const peers = this.#peersOf(worker, wait);
    return this.#once(`${worker.name} wary of ${peers.map(({ name }) => name)}`, () =>
      atLeast(1, peers.flatMap(listedSpans)).flatMap((span) => within(span, this.#wary(worker))),
    );
  }

  /** When a worker that has had a permit of one of the task's limits cannot give it back. */
  #stuckPermits({ limits }: Phase): Span[] {
    return limits.flatMap(({ name }) =>
      this.#once(`permits of ${name}`, () =>
        this.journal.processes.flatMap((peer) => {
          const first = this.takes.find(
            (take) => take.holder?.process === peer && hasLimit(take, name),
          );
          if (!first) return [];
          const stuck = [...this.#unresponsive(peer), ...this.#unrescued(peer)];
          return within({ from: first.from - REQUEST_MS, until: NEVER }, stuck);
        }),
      ),
    );
  }

  /** When other workers of the queue may be unresponsive, with separate spans for each. */
  unresponsivePeers(worker: Process, wait: Phase): Span[] {
    return this.#peersOf(worker, wait).flatMap((peer) => this.#unresponsive(peer));
  }

  /** The other workers of the task's queue, and of each queue that shares a limit with it. */
  #peersOf(worker: Process, { queue, limits }: Phase): Process[] {
    const queues = [queue, ...limits.flatMap(({ name }) => [...(this.#queuesOf.get(name) ?? [])])];
    return this.journal.processes.filter(
      (peer) => peer !== worker && peer.slots && queues.some((it) => peer.queues.includes(it)),
    );
  }

  /** The faults of a worker concern its peers only while it is listed. */
  #unresponsive(peer: Process): readonly Span[] {
    return this.#once(`unresponsive ${peer.name}`, () =>
      listedSpans(peer).flatMap((span) => within(span, this.#disturbances(peer))),
    );
  }

  /** The permits of a lost worker stay taken until its rescue. */
  #unrescued(worker: Process): readonly Span[] {
    return this.#once(`rescues of ${worker.name}`, () =>
      worker.leases
        .filter(({ until }) => this.#disturbances(worker).some((span) => covers(span, until)))
        .map((lease) => {
          const { until } = rescueSpan(this.journal, lease.until + this.#reclaimMs(worker, lease));
          return { from: lease.until, until };
        }),
    );
  }

  /** A worker that has lost an `atMostOnce` task gets one more lease to return for it. */
  #reclaimMs({ leaseMs }: Process, lease: Span): number {
    const isWaitedFor = (take: Phase) =>
      take.holder?.lease === lease && take.until >= lease.until && take.runs[0]?.asked.atMostOnce;
    return this.takes.some(isWaitedFor) ? leaseMs + RESCUE_MS : 0;
  }

  #disturbances(worker: Process): readonly Span[] {
    return this.#once(`faults of ${worker.name}`, () => {
      const listedUntil = Math.max(worker.until, ...worker.leases.map(({ until }) => until));
      const dead = { from: worker.until, until: listedUntil + UNRESPONSIVE_MS };
      const hindered = disturbances(this.journal, [worker], "take");
      const faults = within({ ...dead, from: worker.from }, hindered);
      // A delayed request may list the worker a second time, under a name that it has given up.
      const doubled = atLeast(2, worker.leases).map((span) => extended(span, UNRESPONSIVE_MS));
      return atLeast(1, [...faults, ...doubled, ...(listedUntil > worker.until ? [dead] : [])]);
    });
  }

  #wary(worker: Process): readonly Span[] {
    return this.#once(`wary ${worker.name}`, () => atLeast(1, warySpans(this.journal, worker)));
  }

  /** When a limit may have no permit for one more task. */
  #full(limit: Limit): readonly Span[] {
    return this.#once(`pool ${semaphoreOf(limit)}`, () => this.#usedUp(limit, () => 0));
  }

  #usedUp(limit: Limit, marginMs: (take: Phase) => number): Span[] {
    if (limit.kind === "ready") return [];
    const semaphore = semaphoreOf(limit);
    const takes = this.takes.filter(({ limits }) =>
      limits.some((its) => semaphoreOf(its) === semaphore),
    );
    // A node that is down counts under the limits of its task and that task's workflows.
    const atNode = takes.find(({ task }) => this.#callsAgent(task));
    if (atNode) return [{ from: takes[0]?.from ?? 0, until: NEVER }];
    return reached(limitNumbers(this.journal, limit), ({ count, perMs = 0 }) => {
      if (limit.kind === "running") return atLeast(count, takes.map(heldSpan).map(withRequests));
      if (limit.kind === "unfinished")
        return atLeast(count, unfinishedSpans(takes).map(withRequests));
      const counting = takes.map((take) => extended(startSpan(take), perMs + marginMs(take)));
      // A budget reserves capacity for dearer tasks, so any use may be in the way.
      return atLeast(limit.cost === undefined ? count : 1, counting);
    });
  }

  #callsAgent({ id }: Task): boolean {
    const { tasks, agentTypes } = this.journal;
    return tasks.some((task) => agentTypes.has(task.name) && `${task.id}/`.startsWith(`${id}/`));
  }

  #once(key: string | Phase, compute: () => readonly Span[]): readonly Span[] {
    const spans = this.#known.get(key) ?? compute();
    this.#known.set(key, spans);
    return spans;
  }
}

/** When a worker takes tasks of this type. */
export function servingSpan({ readyAt, stopsAt, types }: Process, { name }: Task): Span {
  return { from: types.includes(name) ? readyAt : NEVER, until: stopsAt };
}

/** Whether the task had lost several workers before this phase. */
export function isSuspect({ task, from }: Phase): boolean {
  return task.phases.filter((each) => each.from < from && isLost(each)).length >= SUSPECT_FROM;
}

/** While others count on a worker, and until they have freed what it held. */
function listedSpans({ leases }: Process): Span[] {
  const spans = leases.map((lease) => extended(lease, UNRESPONSIVE_MS));
  return atLeast(1, spans);
}

function hasLimit({ limits }: Phase, name: string): boolean {
  return limits.some((limit) => limit.name === name);
}

function hadError({ next, runs }: Phase): boolean {
  const works = runs.flatMap(({ steps }) => steps).flatMap((step) => step.works);
  return next?.hasError === true || works.some(({ end }) => end && end.is !== "result");
}

/** A worker reserves a permit before its take arrives, and learns of its return afterwards. */
function withRequests({ from, until }: Span): Span {
  return { from: from - REQUEST_MS, until: until + REQUEST_MS };
}

function reached<Value>(numbers: Possible<Value>[], full: (value: Value) => Span[]): Span[] {
  return numbers.flatMap((each) => within(each, full(each.value)));
}

/** A start counts from some moment between the take and the call of the handler. */
function startSpan(take: Phase): Span {
  const [run] = take.runs;
  return run && !run.isBatched ? { from: take.from, until: run.from } : take;
}

function unfinishedSpans(takes: readonly Phase[]): Span[] {
  const tasks = [...new Set(takes.map(({ task }) => task))];
  return tasks.flatMap((task) => {
    const spans = takes
      .filter((take) => take.task === task)
      .map((take) => {
        const end = task.phases.find((phase) => phase.from > take.from && isEnd(phase));
        return { from: take.from, until: Math.max(end?.from ?? task.until, heldSpan(take).until) };
      });
    return atLeast(1, spans);
  });
}

/** A child starts no more once a workflow above it is cancelled, ends, is undone or starts over. */
function abandonedAt(journal: Journal, { task }: Phase): number {
  let at = NEVER;
  for (let below = task; below.parent; below = below.parent) {
    const { phases, runs } = below.parent;
    const ends = [
      ...phases.filter((phase) => isEnd(phase) || phase.isUndoing).map(({ from }) => from),
      ...runs.filter(({ end }) => end?.is === "again").map(({ until }) => until),
    ];
    at = Math.min(at, ...ends.filter((end) => end >= below.from), cancelledAt(journal, below));
  }
  return at;
}

/** The first call that may have asked the child's parent to stop in the child's run. */
function cancelledAt(journal: Journal, child: Task): number {
  const parent = child.parent as Task;
  const claim = parent.order?.asked.claim;
  const replaces = ({ asked }: Order) =>
    asked.claim?.kind === "replace" && asked.claim.key === claim?.key;
  const calls = [
    ...callsOf(journal, "cancel").filter(({ subject }) => subject === parent.id),
    ...journal.orders.filter((it) => it !== parent.order && replaces(it)).map(({ call }) => call),
  ];
  const lastEnd = parent.phases.findLast((phase) => isEnd(phase) && phase.from <= child.from);
  const run = { from: lastEnd?.until ?? parent.from, until: NEVER };
  const effects = calls.map((call) => effectOf(journal, call)).filter((it) => overlaps(it, run));
  return Math.min(NEVER, ...effects.map(({ from }) => from));
}
