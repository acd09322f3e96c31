/**
 * Under `testApp`, replays a workflow's handler between its steps, and fails the test if a replay
 * requests other steps than the call before it. A worker in production never gets here.
 */
import type { Outcome } from "../../broker/moves/attempt-outcome.ts";
import type { Revision } from "../../store/store.ts";
import type { StepsHost } from "./engine/host.ts";
import type { Workflow } from "./engine/workflow.ts";
import { CallTrace } from "./replay-check.ts";
import type { ObservedCall, TestHooks } from "./test-hooks.ts";

/** The current call of the handler, and a function that abandons it and starts a replay. */
export interface ReplayableCall {
  readonly call: ObservedCall;
  startReplay(): void;
}

interface ReplayOwner extends Pick<StepsHost, "attempt" | "cancel"> {
  readonly workflow: Workflow | undefined;
  readonly testCall: ReplayableCall | undefined;
  begin(prefix: string, isOver: boolean): Workflow;
}

/** The forced replays of one attempt. */
export class ForcedReplays {
  readonly #test: TestHooks;
  readonly #owner: ReplayOwner;
  readonly #traces = new WeakMap<Workflow, CallTrace>();
  /** The event before which the handler was last replayed, and its number of steps then. */
  #lastReplay: { readonly revision: Revision; readonly steps: number };
  #hasFailedTest = false;

  constructor(test: TestHooks, owner: ReplayOwner) {
    this.#test = test;
    this.#owner = owner;
    this.#lastReplay = { revision: owner.attempt.fence, steps: 0 };
  }

  /** Starts to list the steps that a call of the handler requests. */
  trace(workflow: Workflow): void {
    if (!this.#owner.testCall || !this.#test.traces) return;
    const trace = new CallTrace(workflow);
    this.#traces.set(workflow, trace);
    workflow.onRequest = (step, input) => trace.add(step, input);
  }

  /** May start a replay instead of delivering the event at `revision`. Returns whether it did. */
  replayBefore(revision: Revision, isSafe: () => boolean): boolean {
    const { testCall, workflow } = this.#owner;
    if (!testCall || !workflow || revision <= this.#lastReplay.revision) return false;
    if (testCall.call.doesIo || !isSafe()) return false;
    const steps = workflow.steps.size;
    if (!this.#test.shouldReplay(steps, this.#lastReplay.steps)) return false;
    this.#lastReplay = { revision, steps };
    this.#compareWithLastCall();
    // Each further replay would run the steps that differ once more.
    if (this.#hasFailedTest) return false;
    testCall.startReplay();
    return true;
  }

  onAttemptEnd(kind: Outcome["kind"]): void {
    if (kind === "asleep" || kind === "succeeded") this.#compareWithLastCall();
    if (kind !== "asleep") this.#test.traces?.delete(this.#owner.attempt.id);
  }

  #compareWithLastCall(): void {
    const { traces: lastTraces } = this.#test;
    const { testCall, cancel, attempt } = this.#owner;
    if (!lastTraces || !testCall || testCall.call.doesIo || cancel) return;
    const earlier = lastTraces.get(attempt.id);
    // A replay that has returned before its first step has no workflow, so compare an empty one.
    const workflow = this.#owner.workflow ?? (earlier && this.#owner.begin("", true));
    const trace = workflow && this.#traces.get(workflow);
    if (!trace) return;
    lastTraces.set(attempt.id, trace);
    const error = earlier && trace.differenceFrom(earlier);
    if (!error) return;
    this.#hasFailedTest = true;
    this.#test.fail(error);
  }
}
