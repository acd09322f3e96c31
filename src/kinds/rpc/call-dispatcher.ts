/**
 * Runs inside an agent: decides for each incoming call whether to accept it, and runs its method.
 *
 * A new call passes these checks in order: the protocol and method are known; the call is not
 * stale; a slot is free; no earlier task waits for this agent (the *waitlist*). A node that is
 * about to reboot has no slots, and a drained node has them only for tasks with `whileDrained`,
 * which are called *exempt*. Last, if the request names its `worker`, the call is *recorded* in the
 * store as accepted. That step comes last because a worker that finds the record assumes that the
 * method has started.
 *
 * A task has at most one running method here. Every call carries the *fence* of its attempt, a
 * store revision that grows from attempt to attempt. A call with a lower fence than the highest
 * seen for its task is stale, and is refused. A call that repeats the same request *takes over* the
 * earlier call: it attaches to the running method, or gets its remembered result. Any other call
 * aborts the task's running method and waits for it to end. If that takes longer than {@link
 * SUPERSEDE_MS}, the new call is refused and its task tries again later, because two methods must
 * never work on one disk at once.
 *
 * Fences alone are not always reliable: a copy of the store issues them too, and a restored store
 * may repeat them. So before a different caller may take over or abort a recorded call, the agent
 * asks its own store whether that caller holds the task. The answer overrides the fences. If there
 * is no answer, the caller has to try again.
 *
 * If no slot is free, an ordinary call aborts the call of a preemptible idle task and waits for its
 * slot. If the ordinary call were refused instead, the idle task could get the slot back first.
 *
 * A process that was frozen may read a request before the later message that cancels it. So just
 * after a freeze, the agent asks the store whether an unrecorded call is still wanted.
 *
 * A restarted agent remembers no fences, but refuses calls that name its former `incarnation`. A
 * worker that has unknowingly lost its task can still start an unrecorded call at the restarted
 * agent; the store then refuses its result.
 */
import { status } from "@grpc/grpc-js";
import { createDeferred, type Deferred } from "../../base/async/deferred.ts";
import { within } from "../../base/async/within.ts";
import type { NodeHeadroom } from "../../host/headroom/node-headroom.ts";
import { DecodeFailedError } from "../../task/codec/codec.ts";
import type { MethodEnd } from "../../task/nodes/acceptances.ts";
import type { HeadroomRecord } from "../../task/read/live-agents.ts";
import type { AgentCodec } from "./agent-codec.ts";
import type { AgentDrain } from "./agent-drain.ts";
import type { AgentMethod } from "./agent-method.ts";
import type { CallRecorder } from "./call-recorder.ts";
import { isBegun } from "./call-state.ts";
import { CallTable } from "./call-table.ts";
import { warnOfInterruption } from "./interrupted-calls.ts";
import { type CallStream, type Refusal, refuse } from "./outbox.ts";
import { type CallRequest, type CancelRequest, PROTOCOL } from "./protocol.ts";
import { busy, GONE, NOT_HOLDER, STALE, UNCONFIRMED, undecodable } from "./refusals.ts";
import { abortReasonOf, type CallAbortReason } from "./rpc-errors.ts";
import { type KeepOptions, NOT_BEGUN, ServedCall } from "./served-call.ts";
import type { Waitlist, WaitlistSlots } from "./waitlist.ts";

const SUPERSEDE_MS = 30_000;
/** How long to wait for the store's answer whether a call is still wanted. */
const WANTED_MS = 1_000;
/** How long to wait for the store to confirm a caller. Workers wait 5 s for an answer. */
const CONFIRM_MS = 4_000;
const STOPPED = { is: "stopped" } as const;

/** The options of a dispatcher. */
export interface CallDispatcherOptions extends KeepOptions {
  /** The agent's name. */
  readonly name: string;
  readonly methods: ReadonlyMap<string, AgentMethod>;
  readonly callsMax: number;
  /** Whether the process was frozen a moment ago. */
  readonly wasAway: () => boolean;
  /** The revision of the task's state if the store shows the caller as its holder, else 0. */
  readonly confirm: (request: CallRequest) => Promise<number>;
  /** The node's headroom for idle calls. */
  readonly headroom: NodeHeadroom;
  readonly waitlist: Pick<Waitlist, "admits" | "refused">;
  readonly recorder: Pick<CallRecorder, "accept" | "ended" | "flush" | "isWriting">;
  readonly drain: Pick<AgentDrain, "exempts" | "changed">;
  readonly codec: Pick<AgentCodec, "check">;
  /** Called when a call was refused or stopped, and waits for a slot. */
  readonly refused: () => void;
  /** Called when a call has ended. */
  readonly freed: () => void;
}

/** Admits calls and runs their handlers. */
export class CallDispatcher {
  /** The id of this run of the agent, which calls must name. */
  incarnation = "";
  /** Whether calls are accepted. */
  open = false;
  /** The node is to get no new calls. */
  isDrained = false;
  readonly #deps: CallDispatcherOptions;
  readonly #calls: CallTable;
  #idle: Deferred<void> | undefined;

  constructor(options: CallDispatcherOptions) {
    this.#deps = options;
    this.#calls = new CallTable(options.clock, options.graceMs);
  }

  /** Number of calls whose handler has not ended. */
  get running(): number {
    return this.#calls.open.filter(hasSlot).length;
  }

  /** Number of calls that can be accepted besides those under way. */
  get free(): number {
    return this.isDrained ? 0 : this.freeWhileDrained;
  }

  /**
   * Number of free slots regardless of a drain, which is what tasks with `whileDrained` may use.
   */
  get freeWhileDrained(): number {
    return this.#isRebooting ? 0 : Math.max(0, this.callsMax - this.#calls.open.length);
  }

  get #isRebooting(): boolean {
    return this.#calls.open.some(({ state }) => state === "rebooting");
  }

  #whyClosed(isExempt: boolean): string | undefined {
    if (this.isDrained && !isExempt) return "The node is drained.";
    return this.#isRebooting ? "The agent has announced that it will exit." : undefined;
  }

  /** Whether a call of the task has a slot. */
  has(task: string): boolean {
    return this.#calls.of(task).some(hasSlot);
  }

  get callsMax(): number {
    return this.#deps.callsMax;
  }

  /**
   * Whether the host has headroom (spare capacity) for the calls of idle tasks, and if not, why.
   */
  get room(): HeadroomRecord {
    const others = this.#calls.open.filter(({ request }) => request.idle !== true);
    return this.#deps.headroom.recordWith(others.length);
  }

  /** Aborts the preemptible calls of idle tasks if the host no longer has headroom for them. */
  preempt(): void {
    if (this.#deps.headroom.work.running === 0 || this.room.idle) return;
    const inTheWay = this.#calls.open.filter(isPreemptible);
    for (const call of inTheWay) call.abort("preempted");
    if (inTheWay.length > 0) this.#deps.refused();
  }

  /** Accepts or refuses a call. */
  admit(stream: CallStream): void {
    const { request } = stream;
    if (!this.#refusalOf(request) && this.#needsConfirmation(request)) void this.#confirm(stream);
    else this.#checkDrain(stream, false);
  }

  /**
   * Whether the store must confirm the caller first: if a different or stale caller arrives for a
   * task with a recorded call, or if a call to be recorded looks stale or may preempt an idle one.
   */
  #needsConfirmation(request: CallRequest): boolean {
    const { task, fence, worker, idle } = request;
    const newest = this.#calls.newest(task);
    const isStale = fence < this.#calls.highestFence(task);
    if (newest?.isOfCaller(request) && !isStale) return false;
    if (newest?.isRecorded || this.#calls.of(task).some((call) => call.isRecorded)) return true;
    const displaces = !idle && this.#calls.open.some(isPreemptible);
    return Boolean(worker) && (isStale || displaces);
  }

  /** Asks the store whether the caller holds the task, and then goes on admitting or refuses. */
  async #confirm(stream: CallStream): Promise<void> {
    const { request } = stream;
    const { confirm, clock } = this.#deps;
    const highest = this.#calls.highestFence(request.task);
    const answer = confirm(request).catch(() => undefined);
    const revision = await within(answer, { ms: CONFIRM_MS, clock });
    // The store did not answer, so give the task's running calls more time to find a caller.
    if (revision === undefined) for (const call of this.#calls.of(request.task)) call.prolong();
    if (stream.cancelled) return;
    if (!revision) return refuse(stream, revision === 0 ? NOT_HOLDER : UNCONFIRMED, true);
    // The worker may have begun a newer attempt, or another worker may have come meanwhile.
    const isLatest =
      revision === request.revision && highest === this.#calls.highestFence(request.task);
    this.#checkDrain(stream, isLatest && request.fence < highest);
  }

  /** On a drained node, looks up whether the task is exempt. Then continues with `#admit`. */
  #checkDrain(stream: CallStream, overridesFence: boolean): void {
    const { request } = stream;
    // Only recorded calls can be exempt, and a takeover must not have to wait for the store.
    if (!this.isDrained || !request.worker || this.#calls.newest(request.task)?.isFor(request)) {
      this.#admit(stream, false, overridesFence);
      return;
    }
    void this.#deps.drain.exempts(request.task, request.revision).then((isExempt) => {
      this.#admit(stream, isExempt, overridesFence);
      if (isExempt) this.#deps.drain.changed();
    });
  }

  /** Lets the request take over an existing call, refuses it, or starts a new call for it. */
  #admit(stream: CallStream, isExempt: boolean, overridesFence: boolean): void {
    const { request } = stream;
    const { task, fence } = request;
    const refusal = this.#refusalOf(request);
    if (refusal) {
      refuse(stream, refusal, true);
      return;
    }
    const newest = this.#calls.newest(task);
    const isStale = !overridesFence && fence < this.#calls.highestFence(task);
    if (!isStale && newest?.isFor(request)) {
      this.#calls.noteFence(task, fence);
      newest.takeOver(stream);
      newest.isExempt ||= isExempt;
      this.#recordTakeover(newest);
      return;
    }
    const slotRefusal = !this.open ? GONE : isStale ? STALE : this.#claimSlot(request, isExempt);
    if (slotRefusal) {
      this.#refuseWhenStored(stream, slotRefusal);
      return;
    }
    const older = this.#predecessorOf(request);
    const call = new ServedCall(stream, this.#deps, (ending) =>
      warnOfInterruption(this.#deps.name, ending, this.#calls.open),
    );
    call.isExempt = isExempt;
    if (older) call.change("wait");
    if (older?.request.task === task) older.supersede();
    else older?.abort("preempted");
    this.#calls.add(call);
    void this.#serve(call, older);
    if (!request.idle) this.preempt();
  }

  /**
   * Records a running call again after a takeover, because its record may be missing or belong to
   * an earlier attempt.
   */
  #recordTakeover(call: ServedCall): void {
    const runs = isBegun(call.state) && call.state !== "ended";
    if (runs && call.isRecorded) void this.#record(call, () => true);
  }

  #record({ request, isExempt, state }: ServedCall, isWanted: () => boolean): Promise<boolean> {
    const conditions = { whileDrained: isExempt, isTakeover: isBegun(state), isWanted };
    return this.#deps.recorder.accept(request, this.incarnation, conditions);
  }

  /** Tells the handler of a call to stop. Returns whether the call exists. */
  cancel(request: CancelRequest): boolean {
    const { task, reason } = request;
    const call = this.#calls.of(task).find((each) => each.isOfCaller(request));
    call?.abort(abortReasonOf(reason));
    return call !== undefined;
  }

  /** Notes that the store has lost writes. Returns all open and remembered calls. */
  noteLoss(): ServedCall[] {
    return this.#calls.noteLoss();
  }

  /** Whether a call has ended, and another one of its task has come since. */
  isReplaced(call: ServedCall): boolean {
    return call.state === "ended" && (this.#calls.newest(call.request.task) ?? call) !== call;
  }

  abortAll(reason: CallAbortReason): void {
    for (const call of this.#calls.open) call.abort(reason);
  }

  /** The calls whose methods run, except those that have announced the end of the agent. */
  get begun(): ServedCall[] {
    return this.#calls.open.filter(({ state }) => state === "begun");
  }

  /** Resolves when the methods that run now have ended, and their ends are being stored. */
  async untilBegunEnd(): Promise<void> {
    await Promise.all(this.begun.map((call) => this.#calls.untilRemoved(call)));
  }

  /** Tells the callers of all calls but the {@link begun} ones that the agent is gone. */
  refuseRest(): void {
    for (const call of this.#calls.open) {
      if (call.state === "begun") continue;
      // The record that a waiting call finds is that of the older call, which has begun.
      const end = call.state === "admitted" ? NOT_BEGUN : STOPPED;
      call.refuse(GONE);
      if (call.state !== "rebooting") this.#deps.recorder.ended(call.request.task, end, false);
    }
  }

  get isIdle(): boolean {
    return this.#calls.open.length === 0;
  }

  /** Resolves when there are no more calls. */
  async idle(): Promise<void> {
    if (this.isIdle) return;
    this.#idle ??= createDeferred<void>();
    await this.#idle.promise;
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

  /**
   * Returns a refusal if a new call can get no slot. Otherwise returns `undefined`, after dropping
   * an older call of the same task that is still waiting for a slot.
   */
  #claimSlot(request: CallRequest, isExempt: boolean): Refusal | undefined {
    const { task, idle } = request;
    const newest = this.#calls.of(task).at(-1);
    if (newest?.isOfCaller(request)) return busy("The agent is already serving this attempt.");
    const full = `The agent is at its limit of ${this.#deps.callsMax} concurrent calls.`;
    const whyBusy =
      this.#whyClosed(isExempt) ??
      (this.freeWhileDrained === 0 && !this.#predecessorOf(request) ? full : undefined) ??
      (idle && !this.room.idle ? "The agent has no capacity for idle tasks." : undefined);
    if (whyBusy) return this.#refuseAsBusy(request, whyBusy);
    if (newest?.state === "waiting") {
      newest.refuse(STALE);
      newest.abort("superseded");
      this.#calls.remove(newest);
    }
    return undefined;
  }

  /**
   * Refuses a call, but only after pending writes for its task are stored. Otherwise the caller
   * could read the record of the task's earlier call, and believe that it is still running.
   */
  #refuseWhenStored(stream: CallStream, refusal: Refusal): void {
    const [{ recorder }, { task }] = [this.#deps, stream.request];
    if (recorder.isWriting(task))
      void recorder.flush(task).then(() => refuse(stream, refusal, true));
    else refuse(stream, refusal, true);
  }

  #refuseAsBusy(request: CallRequest, why: string): Refusal {
    this.#deps.waitlist.refused(request);
    this.#deps.refused();
    return busy(why);
  }

  /** The call that a new one must wait for: one of the same task, or an idle one that it evicts. */
  #predecessorOf({ task, idle }: CallRequest): ServedCall | undefined {
    const older = this.#calls.of(task).find(hasSlot);
    if (older || idle || this.freeWhileDrained > 0) return older;
    return this.#calls.open
      .filter(hasSlot)
      .find((call) => isPreemptible(call) && !call.signal.aborted);
  }

  /** Waits for the `older` call to end, runs the method, and frees the slot. Never rejects. */
  async #serve(call: ServedCall, older: ServedCall | undefined): Promise<void> {
    const { recorder, headroom, clock } = this.#deps;
    if (older) {
      const bounds = { ms: SUPERSEDE_MS, clock, signals: [call.signal] };
      if (!(await within(this.#calls.untilRemoved(older), bounds))) {
        const late = "An earlier call is still running on the agent.";
        call.refuse(call.abortRefusal ?? this.#refuseAsBusy(call.request, late));
      }
    }
    if (call.change("admit")) {
      const ended = call.request.idle ? headroom.work.begin() : () => {};
      const end = await this.#run(call);
      ended();
      if (end) recorder.ended(call.request.task, end, call.isSent);
      if (end?.is === "stopped") this.#deps.refused();
    }
    this.#calls.remove(call);
    this.#afterCall();
  }

  /** Runs the method of an admitted call, or refuses it. Resolves to the outcome to be recorded. */
  async #run(call: ServedCall): Promise<MethodEnd | undefined> {
    const offered = call.request;
    // If this call has rebooted the node, its stored result is used and the method does not run
    // again.
    const rebooted = this.#deps.restarts()?.resultOf(offered);
    const checked = offered.hasCodec ? await this.#checkCodec(call, rebooted?.result) : rebooted;
    const refusal = checked && "code" in checked ? checked : await this.#lastRefusal(call);
    if (refusal) return void call.refuse(refusal);
    const promised = checked && "result" in checked ? checked.result : undefined;
    const end = call.run(rebooted ? () => promised : this.#methodOf(call));
    // Another attempt has taken the call over during the checks above.
    if (call.request !== offered) this.#recordTakeover(call);
    return end;
  }

  /** Decodes a result stored before a reboot, or refuses the call if the codec lacks its key. */
  async #checkCodec({ request }: ServedCall, promised: unknown) {
    try {
      return { result: await this.#deps.codec.check(request, promised) };
    } catch (error) {
      if (error instanceof DecodeFailedError) return undecodable(error);
      return this.#refuseAsBusy(request, "The agent could not read the task from the store.");
    }
  }

  /** Why the method of an admitted call must not begin. The last step is to record the call. */
  async #lastRefusal(call: ServedCall): Promise<Refusal | undefined> {
    const { waitlist, wasAway } = this.#deps;
    const later = (why: string) => this.#refuseAsBusy(call.request, why);
    if (!(await waitlist.admits(call.request, this.#slots()))) {
      return later("An earlier task is waiting.");
    }
    if (call.hasExpired) return later("The task has expired.");
    if (!call.isRecorded) {
      if (wasAway() && !(await this.#isWanted(call))) call.abort("cancelled");
      return call.abortRefusal;
    }
    const isWanted = () => !call.hasExpired && !call.signal.aborted;
    if (!this.#whyClosed(call.isExempt) && (await this.#record(call, isWanted))) return undefined;
    const unrecorded = "The agent could not record the call as accepted in the store.";
    return later(this.#whyClosed(call.isExempt) ?? unrecorded);
  }

  /** The free slots as the waitlist should see them: during a drain, only exempt tasks count. */
  #slots(): WaitlistSlots {
    if (!this.isDrained) return this;
    return {
      free: this.freeWhileDrained,
      has: (task) => this.has(task),
      isOpenTo: (task) => this.#deps.drain.exempts(task),
    };
  }

  /**
   * Asks the store whether the task still wants this call. Assumes so if the store does not answer.
   */
  async #isWanted(call: ServedCall): Promise<boolean> {
    const { isWanted, clock } = this.#deps;
    const answer = isWanted(call).catch(() => true);
    return (await within(answer, { ms: WANTED_MS, clock })) ?? true;
  }

  #methodOf({ request }: ServedCall): AgentMethod {
    return this.#deps.methods.get(request.method) as AgentMethod;
  }

  #afterCall(): void {
    this.#deps.freed();
    if (this.isDrained) this.#deps.drain.changed();
    if (!this.isIdle) return;
    this.#idle?.resolve();
    this.#idle = undefined;
  }
}

function isPreemptible({ request }: ServedCall): boolean {
  return Boolean(request.idle && request.preemptible);
}

function hasSlot({ state }: ServedCall): boolean {
  return state !== "waiting";
}
