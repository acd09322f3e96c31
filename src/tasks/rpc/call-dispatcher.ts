/**
 * Decides which calls an agent accepts, and runs them.
 *
 * A task has at most one handler here at a time. Every call has the fence of its attempt, which
 * grows from attempt to attempt, so of two calls for one task the higher fence is the current
 * attempt:
 *
 * - A call with a lower fence than the highest seen for its task is refused. Fences are remembered
 *   for running tasks and the last {@link TASKS_REMEMBERED} others.
 * - A call with the same request as the running one takes that over, with its progress so far. The
 *   same applies to a call that has ended, if its result may have been lost on the way
 *   (`served-call.ts`).
 * - Any other call with a higher fence ends the running one: its handler is told to stop, and its
 *   caller learns that the attempt is stale. The new call is accepted and waits for the end of the
 *   old handler. If that takes longer than {@link SUPERSEDE_MS}, the new one is refused and comes
 *   back later. A handler that ignores the request keeps its task, because two at once on one disk
 *   must never happen.
 *
 * If there is no free slot, an ordinary call takes that of an idle one in the same way: the idle
 * one is told to stop, and the other waits here for its end. If it were refused instead, the idle
 * one could be back first.
 *
 * A call that has a place still needs its turn (`call-line.ts`) and, if its caller asks for that,
 * its record (`call-book.ts`). A node that has announced its end has no places, and a drained one
 * has them only for tasks with `whileDrained` (`agent-drain.ts`).
 *
 * The record is written after all other checks. A worker that finds it takes the task for started,
 * so a call that may still be refused must not have one.
 *
 * After an agent was frozen, it finds calls that arrived meanwhile, while later messages about them
 * are still on their way. So for a moment it asks the store before it starts a call that is not
 * recorded.
 *
 * Nothing outlives the process: a restarted agent remembers no fences. There the incarnation helps,
 * which every call contains: a call for the agent's former life is refused. What remains is a
 * call without a record from a worker that has lost its task without knowing it, and hears of the
 * agent's new life first; the store then refuses its result.
 *
 * If the agent dies, its calls die with it.
 */
import { status } from "@grpc/grpc-js";
import { aborted } from "../../base/async/aborted.ts";
import { createDeferred, type Deferred } from "../../base/async/deferred.ts";
import { within } from "../../base/async/within.ts";
import type { IdleRoom } from "../../host/room/idle-room.ts";
import { DecodeFailedError } from "../../task/codec/codec.ts";
import type { RoomRecord } from "../../task/read/live-agents.ts";
import type { AgentCodec } from "./agent-codec.ts";
import type { AgentDrain } from "./agent-drain.ts";
import type { AgentMethod } from "./agent-method.ts";
import type { CallBook } from "./call-book.ts";
import type { CallLine, LinePlaces } from "./call-line.ts";
import { EndedCalls } from "./ended-calls.ts";
import { FenceBook } from "./fence-book.ts";
import { type CallStream, type Refusal, refuse } from "./outbox.ts";
import { type CallRequest, type CancelRequest, PROTOCOL } from "./protocol.ts";
import { busy, GONE, STALE, undecodable } from "./refusals.ts";
import { abortReasonOf, type CallAbortReason } from "./rpc-errors.ts";
import { type KeepOptions, ServedCall } from "./served-call.ts";

const TASKS_REMEMBERED = 10_000;
const SUPERSEDE_MS = 30_000;
/** How long to wait for the store's answer whether a call is still wanted. */
const WANTED_MS = 1_000;

/** The options of a dispatcher. */
export interface CallDispatcherOptions extends KeepOptions {
  readonly methods: ReadonlyMap<string, AgentMethod>;
  readonly callsMax: number;
  /** Whether the process was frozen a moment ago. */
  readonly wasAway: () => boolean;
  /** The node's room for idle calls. */
  readonly idleRoom: IdleRoom;
  readonly line: Pick<CallLine, "admits" | "refused">;
  readonly book: Pick<CallBook, "accept" | "ended" | "flush" | "isWriting">;
  readonly drain: Pick<AgentDrain, "exempts" | "changed">;
  readonly codec: Pick<AgentCodec, "check">;
  /** Called when a call was refused or stopped, and waits for room. */
  readonly refused: () => void;
  /** Called when a call has ended. */
  readonly freed: () => void;
}

/** Admits calls and runs their handlers. */
export class CallDispatcher {
  /** The current life of the agent, which calls must name. */
  incarnation = "";
  /** Whether calls are accepted. */
  open = false;
  /** The node is to get no new calls. */
  isDrained = false;
  readonly #deps: CallDispatcherOptions;
  readonly #fences = new FenceBook(TASKS_REMEMBERED);
  /** By task, the call whose handler is running. */
  readonly #running = new Map<string, ServedCall>();
  /** By task, the call that waits for the end of the running one. */
  readonly #waiting = new Map<string, ServedCall>();
  readonly #ended: EndedCalls;
  /** The running calls that end the agent. */
  readonly #ending = new Set<ServedCall>();
  /** The calls that were found to have `whileDrained`. */
  readonly #exempt = new WeakSet<CallRequest>();
  #idle: Deferred<void> | undefined;

  constructor(options: CallDispatcherOptions) {
    this.#deps = options;
    this.#ended = new EndedCalls(options.clock, options.graceMs);
  }

  /** Number of calls whose handler has not ended. */
  get running(): number {
    return this.#running.size;
  }

  /** Number of calls that can be accepted besides those under way. */
  get free(): number {
    return this.isDrained ? 0 : this.freeWhileDrained;
  }

  /** The same for tasks with `whileDrained`. */
  get freeWhileDrained(): number {
    if (this.#ending.size > 0) return 0;
    return Math.max(0, this.callsMax - this.#running.size - this.#waiting.size);
  }

  #whyShut(request: CallRequest): string | undefined {
    if (this.isDrained && !this.#exempt.has(request)) return "The node is drained.";
    return this.#ending.size > 0 ? "The agent has announced that it will exit." : undefined;
  }

  /** Whether a call of the task has a place. */
  has(task: string): boolean {
    return this.#running.has(task);
  }

  /** Most concurrent calls. */
  get callsMax(): number {
    return this.#deps.callsMax;
  }

  /** The room for idle calls. */
  get room(): RoomRecord {
    const others = this.#calls().filter(({ request }) => request.idle !== true);
    return this.#deps.idleRoom.recordWith(others.length);
  }

  /** Tells idle calls to stop if they are in the way, and may be stopped. */
  preempt(): void {
    if (this.#deps.idleRoom.work.running === 0 || this.room.idle) return;
    const inTheWay = this.#calls().filter(({ request }) => request.idle && request.preemptible);
    for (const call of inTheWay) call.abort("preempted");
    if (inTheWay.length > 0) this.#deps.refused();
  }

  /** Accepts or refuses a call. */
  admit(stream: CallStream): void {
    const { request } = stream;
    // Only recorded calls can be exempt. One that continues must not wait for the store.
    const known = this.#running.get(request.task) ?? this.#ended.get(request.task);
    if (!this.isDrained || !request.worker || known?.isFor(request)) {
      if (known && this.#exempt.has(known.request)) this.#exempt.add(request);
      this.#admit(stream);
      return;
    }
    void this.#deps.drain.exempts(request.task, request.revision).then((isExempt) => {
      if (isExempt) this.#exempt.add(request);
      this.#admit(stream);
      if (isExempt) this.#deps.drain.changed();
    });
  }

  #admit(stream: CallStream): void {
    const { request } = stream;
    const { task, fence } = request;
    const refusal = this.#refusalOf(request);
    if (refusal) {
      refuse(stream, refusal);
      return;
    }
    const known = this.#waiting.get(task) ?? this.#running.get(task) ?? this.#ended.get(task);
    const isNewest = fence >= Math.max(this.#fences.highest(task), known?.request.fence ?? 0);
    if (isNewest && known?.isFor(request)) {
      this.#fences.note(task, fence);
      known.takeOver(stream);
      if (this.#exempt.has(request)) this.#exempt.add(known.request);
      if (known.hasBegun && known === this.#running.get(task)) this.#recordTakeover(known);
      return;
    }
    const claim = this.open ? this.#claim(request) : GONE;
    if (claim) {
      this.#refuseWhenStored(stream, claim);
      return;
    }
    const older = this.#before(request);
    const announced = () => this.#ending.add(call);
    const call: ServedCall = new ServedCall(
      stream,
      { ...this.#deps, announced },
      older !== undefined,
    );
    if (older) {
      this.#waiting.set(task, call);
      if (older.request.task === task) {
        older.refuse(STALE);
        older.abort("superseded");
      } else older.abort("preempted");
      // Neither promise rejects.
      this.#follow(older, call);
    } else this.#run(call);
    if (!request.idle) this.preempt();
  }

  /** The record of a call that was taken over may be that of an earlier attempt, or be missing. */
  #recordTakeover({ request, isRecorded, outcome }: ServedCall): void {
    if (isRecorded && !outcome) void this.#record(request, () => true);
  }

  #record(request: CallRequest, isWanted: () => boolean): Promise<boolean> {
    const whileDrained = this.#exempt.has(request);
    return this.#deps.book.accept(request, this.incarnation, { whileDrained, isWanted });
  }

  /** Tells the handler of a call to stop. Returns whether the call exists. */
  cancel({ task, fence, reason }: CancelRequest): boolean {
    const calls = [this.#running.get(task), this.#waiting.get(task)];
    const call = calls.find((each) => each?.request.fence === fence);
    call?.abort(abortReasonOf(reason));
    return call !== undefined;
  }

  /** Tells all handlers to stop. */
  abortAll(reason: CallAbortReason): void {
    for (const call of this.#calls()) call.abort(reason);
  }

  /** Tells all callers that the agent is gone, whether or not its handlers have ended. */
  refuseAll(): void {
    for (const call of this.#calls()) {
      call.refuse(GONE);
      if (!call.endsAgent) this.#deps.book.ended(call.request.task, { is: "stopped" }, false);
    }
  }

  /** Whether there are no calls. */
  get isIdle(): boolean {
    return this.#calls().length === 0;
  }

  /** Resolves when there are no more calls. */
  async idle(): Promise<void> {
    if (this.isIdle) return;
    this.#idle ??= createDeferred<void>();
    await this.#idle.promise;
  }

  #calls(): ServedCall[] {
    return [...this.#running.values(), ...this.#waiting.values()];
  }

  #refusalOf({ protocol, incarnation, method, fence }: CallRequest): Refusal | undefined {
    if (protocol !== PROTOCOL) {
      const text = `The agent uses protocol version ${PROTOCOL}, but the caller uses version ${protocol}.`;
      return { status: status.FAILED_PRECONDITION, code: "AGENT_PROTOCOL", text };
    }
    if (incarnation !== "" && incarnation !== this.incarnation) {
      const text = "The call was meant for a previous instance of the agent.";
      return { status: status.FAILED_PRECONDITION, code: "AGENT_RESTARTED", text };
    }
    if (!this.#deps.methods.has(method)) {
      const text = `The agent has no method ${JSON.stringify(method.slice(0, 100))}.`;
      return { status: status.UNIMPLEMENTED, code: "AGENT_METHOD_UNKNOWN", text };
    }
    if (Number.isSafeInteger(fence)) return undefined;
    const text = "The fence is not a safe integer.";
    return { status: status.INVALID_ARGUMENT, code: "AGENT_PROTOCOL", text };
  }

  /** Takes the task for the call's fence, or returns why that is refused. */
  #claim(request: CallRequest): Refusal | undefined {
    const { task, fence, idle } = request;
    const running = this.#running.get(task);
    const waiting = this.#waiting.get(task);
    const newest = waiting ?? running;
    if (fence < Math.max(this.#fences.highest(task), newest?.request.fence ?? 0)) return STALE;
    if (newest?.request.fence === fence) return busy("The agent is already serving this attempt.");
    const full = `The agent is at its limit of ${this.#deps.callsMax} concurrent calls.`;
    const lack =
      this.#whyShut(request) ??
      (this.freeWhileDrained === 0 && !this.#before(request) ? full : undefined) ??
      (idle && !this.room.idle ? "The agent has no capacity for idle tasks." : undefined);
    if (lack) return this.#refused(request, lack);
    this.#fences.note(task, fence);
    this.#ended.remove(task);
    if (waiting) {
      this.#waiting.delete(task);
      waiting.drop(STALE);
      waiting.abort("superseded");
    }
    return undefined;
  }

  /** The caller may take a refusal to mean that the record of an earlier call has no end. */
  #refuseWhenStored(stream: CallStream, refusal: Refusal): void {
    const [{ book }, { task }] = [this.#deps, stream.request];
    if (book.isWriting(task)) void book.flush(task).then(() => refuse(stream, refusal));
    else refuse(stream, refusal);
  }

  #refused(request: CallRequest, why: string): Refusal {
    this.#deps.line.refused(request);
    this.#deps.refused();
    return busy(why);
  }

  /**
   * The call whose end a new one has to wait for: one of the same task, or an idle one whose place
   * it takes.
   */
  #before({ task, idle }: CallRequest): ServedCall | undefined {
    const older = this.#running.get(task);
    if (older || idle || this.freeWhileDrained > 0) return older;
    return [...this.#running.values()].find(
      ({ request, signal }) => request.idle && request.preemptible && !signal.aborted,
    );
  }

  /** Runs the newer call once the handler of the older one has ended, if that is in time. */
  async #follow(older: ServedCall, call: ServedCall): Promise<void> {
    const { task } = call.request;
    const late = createDeferred<"late">();
    const cancel = this.#deps.clock.after(SUPERSEDE_MS, () => late.resolve("late"));
    const over = [older.done, call.done, aborted(call.signal), late.promise];
    const outcome = await Promise.race(over);
    cancel();
    if (this.#waiting.get(task) === call) {
      this.#waiting.delete(task);
      if (outcome === "late") {
        call.drop(this.#refused(call.request, "An earlier call is still running on the agent."));
      }
      // Only reports that the call was not started.
      else if (call.signal.aborted) await call.run(this.#methodOf(call));
      else await this.#run(call);
    }
    this.#settle();
  }

  async #run(call: ServedCall): Promise<void> {
    const offered = call.request;
    const { task, idle } = offered;
    const { book, restarts, idleRoom } = this.#deps;
    this.#running.set(task, call);
    const ended = idle ? idleRoom.work.begin() : () => {};
    const before = restarts()?.resultOf(call.request);
    const checked = call.request.hasCodec ? await this.#checkKey(call, before?.result) : before;
    if (checked && "code" in checked) call.drop(checked);
    else {
      const lack = await this.#whyNot(call);
      if (lack) call.drop(this.#refused(call.request, lack));
      else {
        if (call.request !== offered) this.#recordTakeover(call);
        await call.run(before ? () => checked?.result : this.#methodOf(call));
      }
    }
    ended();
    if (call.outcome) book.ended(task, call.outcome, call.isSent);
    if (call.outcome?.is === "stopped") this.#deps.refused();
    this.#ending.delete(call);
    // The task's next call may have taken over already.
    if (this.#running.get(task) === call) this.#running.delete(task);
    const { bytes } = call;
    if (call.isKept && bytes !== undefined && !call.signal.aborted) {
      this.#ended.add(task, call, bytes);
    }
    this.#settle();
  }

  /** Decodes the result that an earlier life has promised, or refuses a call for lack of a key. */
  async #checkKey({ request }: ServedCall, promised: unknown) {
    try {
      return { result: await this.#deps.codec.check(request, promised) };
    } catch (error) {
      if (error instanceof DecodeFailedError) return undecodable(error);
      return this.#refused(request, "The agent could not read the task from the store.");
    }
  }

  /** Why the method of a call that has a place must not begin. */
  async #whyNot(call: ServedCall): Promise<string | undefined> {
    const { line, wasAway } = this.#deps;
    if (!(await line.admits(call.request, this.#places()))) return "An earlier task is waiting.";
    if (call.hasExpired) return "The task has expired.";
    if (!call.isRecorded) {
      if (wasAway() && !(await this.#isWanted(call))) call.abort("cancelled");
      return undefined;
    }
    const { request } = call;
    const isWanted = () => !call.hasExpired && !call.signal.aborted;
    const isAccepted = !this.#whyShut(request) && (await this.#record(request, isWanted));
    if (!isAccepted)
      return (
        this.#whyShut(request) ?? "The agent could not record the call as accepted in the store."
      );
    await call.accept();
    return undefined;
  }

  #places(): LinePlaces {
    if (!this.isDrained) return this;
    return {
      free: this.freeWhileDrained,
      has: (task) => this.has(task),
      isOpenTo: (task) => this.#deps.drain.exempts(task),
    };
  }

  /** Assumes yes if the store does not answer in time. */
  async #isWanted({ request }: ServedCall): Promise<boolean> {
    const { isWanted, clock } = this.#deps;
    const answer = isWanted(request).catch(() => true);
    return (await within(answer, { ms: WANTED_MS, clock })) ?? true;
  }

  #methodOf({ request }: ServedCall): AgentMethod {
    return this.#deps.methods.get(request.method) as AgentMethod;
  }

  #settle(): void {
    this.#deps.freed();
    if (this.isDrained) this.#deps.drain.changed();
    if (this.#calls().length > 0) return;
    this.#idle?.resolve();
    this.#idle = undefined;
  }
}
