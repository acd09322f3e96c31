/**
 * Changes a single task: edit, reschedule, cancel, signal and retry. `app.tasks` and task handles
 * both call this class. A method validates its arguments, reads the task, and commits a transaction
 * (`Part`) that applies only if the task is unchanged. After a conflict, it reads the task again.
 *
 * With the option `tx`, a cancel or signal may be only stored in the user's SQL transaction, as a
 * "request" that is carried out after the commit. A later direct call must not overtake that, so
 * direct calls go through `#order`, which first carries out the requests for the same task.
 */

import type { Runtime } from "../base/async/loop.ts";
import { publish } from "../base/events/events.ts";
import type { IdSource } from "../base/time/ids.ts";
import type { BytesMax } from "../base/values/payload.ts";
import type { ItemView } from "../store/bounded-reads.ts";
import type { Revision, Store } from "../store/store.ts";
import type { PlainStore } from "../store/views.ts";
import { actOnTask } from "../task/changes/actions.ts";
import { type Decision, requireWaiting } from "../task/changes/change.ts";
import type {
  CancelOptions,
  CancelReceipt,
  EditOptions,
  ManualRetryOptions,
  ManualRetryReceipt,
  Reschedule,
  RetryPlan,
  RetryPlanOptions,
  SignalArguments,
  TaskControl,
} from "../task/define/control.ts";
import type { AttemptHold } from "../task/define/middleware.ts";
import type { Registry } from "../task/define/registry.ts";
import { TaskNotFoundError, TaskRunningError } from "../task/failure.ts";
import { requireId } from "../task/keys/names.ts";
import { hasBegunIn } from "../task/nodes/acceptances.ts";
import { searchAcceptances } from "../task/nodes/search-acceptances.ts";
import type { LayoutMonitor } from "../task/processes/layout-monitor.ts";
import { currentRevision } from "../task/read/current-revision.ts";
import { inputOf } from "../task/read/task-payloads.ts";
import type { StoredTask } from "../task/read/task-reader.ts";
import { editionOf, generationOf, hasSteps, mayHaveCalls } from "../task/records/current.ts";
import { isFinal } from "../task/records/state.ts";
import type { PlainGuard } from "./definitions/plain-guard.ts";
import { inboxFor } from "./enqueue/enqueue-in-transaction.ts";
import { holdingPermits } from "./limits/held-permits.ts";
import { cancelTask, resolveCancel } from "./moves/cancel.ts";
import { isOtherInput } from "./moves/change-spec.ts";
import { type Edit, editPart, editText, resolveEdit, resolveReschedule } from "./moves/edit.ts";
import { editRunning } from "./moves/edit-running.ts";
import { requireStaysJob } from "./moves/job-edit.ts";
import { resolveNewInput } from "./moves/new-input.ts";
import { releaseSuccessorOfRemoved } from "./moves/release-successor.ts";
import { keyOfSent, type SentSignal, sendSignal, signalOf } from "./moves/signal.ts";
import { requestChange } from "./requests/leave-request.ts";
import { removeRequests } from "./requests/remove-requests.ts";
import type { RequestOrder } from "./requests/request-order.ts";
import { MANUAL_RETRY } from "./retry/on-demand.ts";

/** The changes to one task that both `app.tasks` and handles offer. */
export class TaskEditor implements TaskControl {
  readonly #store: PlainStore;
  readonly #runtime: Runtime;
  readonly #payloadBytesMax: BytesMax;
  readonly #registry: Registry;
  /** Makes ids that sort in order of creation, for positions in a queue and for signals. */
  readonly #nextSequence: IdSource;
  readonly #order: RequestOrder;
  readonly #layout: LayoutMonitor | undefined;
  readonly #plainGuard: PlainGuard | undefined;

  /** Validates new inputs with the schemas of the tasks in `registry`. */
  constructor(
    store: PlainStore,
    runtime: Runtime,
    payloadBytesMax: BytesMax,
    nextSequence: IdSource,
    registry: Registry,
    order: RequestOrder,
    layout: LayoutMonitor | undefined,
    plainGuard: PlainGuard | undefined,
  ) {
    this.#plainGuard = plainGuard;
    this.#layout = layout;
    this.#order = order;
    this.#store = store;
    this.#runtime = runtime;
    this.#payloadBytesMax = payloadBytesMax;
    this.#registry = registry;
    this.#nextSequence = nextSequence;
  }

  /** A copy of this editor for one task of a bulk operation. `view` bounds that task's reads. */
  through(view: ItemView): TaskEditor {
    return new TaskEditor(
      view(this.#store),
      this.#runtime,
      this.#payloadBytesMax,
      this.#nextSequence,
      this.#registry,
      this.#order,
      this.#layout,
      this.#plainGuard,
    );
  }

  /** Changes the options or input of a waiting task. `method` names the caller in errors. */
  async update(id: string, change: EditOptions, method = "update"): Promise<Revision> {
    return this.#editWaiting(id, resolveEdit(method, change, this.#runtime.clock.now()));
  }

  async reschedule(id: string, when: Reschedule): Promise<Revision> {
    return this.#editWaiting(id, resolveReschedule(when, this.#runtime.clock.now()));
  }

  async edit(id: string, input: unknown): Promise<Revision> {
    return this.#editWaiting(id, { input: { value: input } });
  }

  /** See `moves/edit-running.ts`. */
  editRunning(hold: AttemptHold, change: (input: unknown) => unknown): Promise<void> {
    return editRunning(this.#store, hold, change, this.#payloadBytesMax);
  }

  /** Cancels a task. With `isMeant`, the task is cancelled only if it passes that test. */
  async cancel(
    id: string,
    options: CancelOptions = {},
    isMeant?: (task: StoredTask) => boolean,
  ): Promise<CancelReceipt> {
    resolveCancel(options);
    const { tx, ...rest } = options;
    const inbox = tx === undefined ? undefined : inboxFor(this.#store, this.#layout);
    if (inbox?.requests) {
      const { clock } = this.#runtime;
      const request = { op: "cancel", id: requireId(id), at: clock.now(), options: rest } as const;
      return { id, outcome: "requested", ...(await requestChange(inbox, tx, request)) };
    }
    // If the request that enqueues the task cannot be carried out now, it would start the task
    // after the cancel. So it is deleted, except with `isMeant`, which can test only a stored task.
    let hasDeletedRequest = false;
    const onRequestsStuck = async () => {
      hasDeletedRequest = !isMeant && (await removeRequests(this.#store, id));
    };
    const cancel = (store: Store, actualId: string) =>
      cancelTask(store, this.#runtime, actualId, rest, isMeant, true);
    try {
      return await this.#order.change(this.#store, id, cancel, onRequestsStuck);
    } catch (error) {
      // Even without a task, the cancel succeeds if it has deleted its request. It also does if
      // `undo: false` lets a task that replaces this one stop waiting for its hanging handler.
      if (!(error instanceof TaskNotFoundError)) throw error;
      const mayRelease = rest.undo === false && !isMeant;
      const hasReleasedSuccessor = mayRelease && (await releaseSuccessorOfRemoved(this.#store, id));
      if (!hasDeletedRequest && !hasReleasedSuccessor) throw error;
      const outcome = hasDeletedRequest ? "cancelled" : "ended";
      return { id, outcome, state: "cancelled", revision: await currentRevision(this.#store) };
    }
  }

  async signal(...[id, signal, value, options = {}]: SignalArguments): Promise<Revision> {
    const { clock } = this.#runtime;
    const sent = signalOf(signal, value, options, this.#payloadBytesMax);
    const { tx, ...rest } = options;
    const inbox = tx === undefined ? undefined : inboxFor(this.#store, this.#layout);
    if (inbox?.requests) {
      const request = { op: "signal", id: requireId(id), at: clock.now(), options: rest } as const;
      const whole = { ...request, signal: sent.name, value: sent.value };
      return (await requestChange(inbox, tx, whole, this.#plainGuard)).revision;
    }
    return this.#order.change(this.#store, id, (store, actualId) =>
      this.#send(store, actualId, sent),
    );
  }

  /** Sends a signal whose sender awaits an answer. Returns the key and revision of its record. */
  async sendAsking(
    ...[id, signal, value, options = {}]: SignalArguments
  ): ReturnType<TaskControl["sendAsking"]> {
    const once = { ...options, id: options.id ?? this.#nextSequence() };
    const sent = { ...signalOf(signal, value, once, this.#payloadBytesMax), asks: true as const };
    return this.#order.change(this.#store, id, async (store, actualId) => {
      const at = await this.#send(store, actualId, sent);
      return { key: keyOfSent(actualId, sent), at };
    });
  }

  #send(store: Store, id: string, signal: SentSignal): Promise<Revision> {
    const options = { plainGuard: this.#plainGuard };
    return sendSignal(store, this.#runtime.clock, this.#nextSequence, id, signal, options);
  }

  /** Retries a task. With `dryRun`, only returns the plan of what would run again. */
  retry(id: string, options: RetryPlanOptions & { dryRun: true }): Promise<RetryPlan>;
  retry(id: string, options?: ManualRetryOptions & { dryRun?: false }): Promise<ManualRetryReceipt>;
  retry(id: string, options?: RetryPlanOptions): Promise<ManualRetryReceipt | RetryPlan>;
  async retry(id: string, options: RetryPlanOptions = {}): Promise<ManualRetryReceipt | RetryPlan> {
    return this.#retry(id, options);
  }

  /** Retries a task that a filter has selected; see `retry/refusal.ts`. */
  async retryMatching(id: string, options: RetryPlanOptions): Promise<Pick<RetryPlan, "dueAt">> {
    return this.#retry(id, options, { byFilter: true });
  }

  async #retry(
    id: string,
    options: RetryPlanOptions,
    origin?: Pick<Edit, "byFilter">,
  ): Promise<ManualRetryReceipt | RetryPlan> {
    const { endBackoffs, parseRetryOptions, planAndRetry } =
      MANUAL_RETRY.loaded ?? (await MANUAL_RETRY.load());
    const { clock } = this.#runtime;
    const parsed = { ...parseRetryOptions(options, clock.now()), ...origin };
    const requested = this.#withCopiedInput(parsed);
    const sequence = this.#nextSequence();
    const decide = async (task: StoredTask) => {
      const edit = await this.#withNewInput(task, requested, "retry");
      const deps = { clock, sequence };
      const { answer: plan, ...part } = await planAndRetry(this.#store, task, edit, deps);
      return { ...part, answer: { task, plan } };
    };
    const { answer, revision } = await this.#act("retry", id, requested, decide);
    const { reruns, keeps, warnings, cautions, lateResults, divergence, others = [] } = answer.plan;
    const kept = answer.plan.dueAt && { dueAt: answer.plan.dueAt };
    const details = {
      ...kept,
      ...(cautions?.length && { cautions }),
      ...(lateResults && { lateResults }),
      ...(divergence && { divergence }),
    };
    if (requested.dryRun) return { reruns, keeps, warnings, ...details };
    // `others` are further tasks whose backoffs this retry ends, in separate commits.
    await endBackoffs(this.#store, others, clock.now());
    const { spec, state } = answer.task;
    for (const warning of warnings)
      publish("etask:task:retry-warning", { id, name: spec.name, warning });
    // The generation counts manual retries, and grows only if the task had ended.
    const generation = generationOf(state) + (state && isFinal(state.state) ? 1 : 0);
    return { id, revision, generation, warnings, ...kept };
  }

  async #editWaiting(id: string, requested: Edit): Promise<Revision> {
    const edit = this.#withCopiedInput(requested);
    const decide = async (task: StoredTask) => {
      requireWaiting(task);
      if (isOtherInput(task.spec, edit.input)) await requireNotBegun(this.#store, task);
      const hasRun = edit.input !== undefined && (await hasRunSteps(this.#store, task));
      const changed = await this.#withNewInput(task, edit, "edit");
      const now = this.#runtime.clock.now();
      const edited = editPart(task, changed, now, hasRun);
      // A failed step has a backoff of its own, and so has each input of a `chunk` (a task that
      // runs several inputs of a map). End it too, or the task would wake up only to wait for it.
      const hasBackoff = task.state?.asleep?.failing || task.spec.chunk;
      const endsBackoff = hasBackoff && (edit.dueAt ?? Infinity) <= now;
      const manual = endsBackoff && (MANUAL_RETRY.loaded ?? (await MANUAL_RETRY.load()));
      const part = manual ? await manual.withStepsDue(this.#store, task, edited, now) : edited;
      return { part: await holdingPermits(this.#store, task, part), answer: undefined };
    };
    const { revision } = await this.#act("edit", id, edit, decide);
    return revision;
  }

  /** Reads the task, commits what `decide` returns, and records who has made the change. */
  #act<T>(
    action: "retry" | "edit",
    id: string,
    edit: Edit,
    decide: (task: StoredTask) => Promise<Decision<T>>,
  ) {
    const at = this.#runtime.clock.now();
    const record = { action, at, ...edit.author, detail: editText(edit) };
    return this.#order.change(this.#store, id, (store, actualId) =>
      actOnTask(store, actualId, record, decide, edit),
    );
  }

  /** Copies the input, so that later changes to it have no effect. */
  #withCopiedInput(edit: Edit): Edit {
    if (!edit.input) return edit;
    const value = inputOf(edit.input.value, this.#payloadBytesMax);
    return { ...edit, input: { value } };
  }

  /** Validates a new input with the task's definition, and adds what depends on the input. */
  async #withNewInput({ spec }: StoredTask, edit: Edit, method: "edit" | "retry"): Promise<Edit> {
    requireStaysJob(spec, edit);
    if (!edit.input) return edit;
    const definition = this.#registry.find(spec.name);
    const input = await resolveNewInput(this.#store, spec, definition, edit.input.value, method);
    await this.#plainGuard?.checkChange(spec, `give task ${spec.id} a new input`);
    return { ...edit, input };
  }
}

/** Whether a task has run steps since a retry last gave it another input. */
async function hasRunSteps(store: Store, task: StoredTask): Promise<boolean> {
  const { spec, state } = task;
  if (!hasSteps(state)) return false;
  // A task begins a new round whenever it starts over without its steps. Such a retry begins the
  // round `firstRound`, and `hasSteps` stays true although the step records were discarded.
  const isRoundOfNewInput = spec.firstRound !== undefined && spec.firstRound === spec.round;
  if (!isRoundOfNewInput) return true;
  const { readEndedRun } = MANUAL_RETRY.loaded ?? (await MANUAL_RETRY.load());
  return (await readEndedRun(store, task)).records.size > 0;
}

/**
 * Refuses a new input for an `atMostOnce` task whose call an agent has already begun. Such a task
 * can be waiting again after its worker was lost, and another input would mean a second call.
 */
async function requireNotBegun(store: Store, task: StoredTask): Promise<void> {
  const { id, spec, state } = task;
  if (!spec.atMostOnce || !state || !mayHaveCalls(state)) return;
  const calls = await searchAcceptances(store, id);
  const begun = calls.find(({ record }) => hasBegunIn(record, editionOf(spec, state)));
  if (!begun) return;
  throw new TaskRunningError(
    `Task ${id} has atMostOnce and has already begun on ${begun.agent}, so its input cannot be ` +
      "changed. Let it end, check what it did, and retry it with the new input; nothing was " +
      "changed.",
  );
}
