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
import { inboxFor } from "./enqueue/enqueue-in-transaction.ts";
import { holdingPermits } from "./limits/held-permits.ts";
import { cancelTask, resolveCancel } from "./moves/cancel.ts";
import { isOtherInput } from "./moves/change-spec.ts";
import { type Edit, editPart, editText, resolveEdit, resolveReschedule } from "./moves/edit.ts";
import { resolveNewInput } from "./moves/new-input.ts";
import { releaseSuccessorOfGone } from "./moves/release-successor.ts";
import { keyOfSent, sendSignal, signalOf } from "./moves/signal.ts";
import { requestChange } from "./requests/leave-request.ts";
import { removeRequests } from "./requests/remove-requests.ts";
import type { RequestOrder } from "./requests/request-order.ts";
import { endBackoffs, withStepsDue } from "./retry/backoffs.ts";
import { readEndedRun } from "./retry/ended-run.ts";
import { planAndRetry, resolveManualRetry } from "./retry/retry.ts";

/** The changes to one task that both `app.tasks` and handles offer. */
export class TaskEditor implements TaskControl {
  readonly #store: PlainStore;
  readonly #runtime: Runtime;
  readonly #payloadBytesMax: BytesMax;
  readonly #registry: Registry;
  readonly #nextSequence: IdSource;
  readonly #order: RequestOrder;
  readonly #layout: LayoutMonitor | undefined;

  /** Validates new inputs with the schemas of the tasks in `registry`. */
  constructor(
    store: PlainStore,
    runtime: Runtime,
    payloadBytesMax: BytesMax,
    nextSequence: IdSource,
    registry: Registry,
    order: RequestOrder,
    layout: LayoutMonitor | undefined,
  ) {
    this.#layout = layout;
    this.#order = order;
    this.#store = store;
    this.#runtime = runtime;
    this.#payloadBytesMax = payloadBytesMax;
    this.#registry = registry;
    this.#nextSequence = nextSequence;
  }

  /** The same editor for one of many tasks. */
  through(view: ItemView): TaskEditor {
    return new TaskEditor(
      view(this.#store),
      this.#runtime,
      this.#payloadBytesMax,
      this.#nextSequence,
      this.#registry,
      this.#order,
      this.#layout,
    );
  }

  async update(id: string, change: EditOptions, method = "update"): Promise<Revision> {
    const edit = resolveEdit(method, change, this.#runtime.clock.now());
    return this.#edit(id, edit);
  }

  async reschedule(id: string, when: Reschedule): Promise<Revision> {
    return this.#edit(id, resolveReschedule(when, this.#runtime.clock.now()));
  }

  async edit(id: string, input: unknown): Promise<Revision> {
    return this.#edit(id, { input: { value: input } });
  }

  async cancel(
    id: string,
    options: CancelOptions = {},
    isMeant?: (task: StoredTask) => boolean,
  ): Promise<CancelReceipt> {
    const { clock } = this.#runtime;
    resolveCancel(options);
    const { tx, ...own } = options;
    const inbox = tx === undefined ? undefined : inboxFor(this.#store, this.#layout);
    if (inbox?.requests) {
      const request = { op: "cancel", id: requireId(id), at: clock.now(), options: own } as const;
      return { id, outcome: "requested", ...(await requestChange(inbox, tx, request)) };
    }
    // A request that stays would start the task after the cancel. `isMeant` cannot judge one.
    let hasDeleted = false;
    const deleteRequests = async () => {
      hasDeleted = !isMeant && (await removeRequests(this.#store, id));
    };
    const cancel = (store: Store, found: string) =>
      cancelTask(store, this.#runtime, found, own, isMeant, true);
    try {
      return await this.#order.change(this.#store, id, cancel, deleteRequests);
    } catch (error) {
      if (!(error instanceof TaskNotFoundError)) throw error;
      const mayRelease = own.undo === false && !isMeant;
      const hasReleased = mayRelease && (await releaseSuccessorOfGone(this.#store, id));
      if (!hasDeleted && !hasReleased) throw error;
      const revision = await currentRevision(this.#store);
      return { id, outcome: hasDeleted ? "cancelled" : "ended", state: "cancelled", revision };
    }
  }

  async signal(...[id, signal, value, options = {}]: SignalArguments): Promise<Revision> {
    const { clock } = this.#runtime;
    const sent = signalOf(signal, value, options, this.#payloadBytesMax);
    const { tx, ...own } = options;
    const inbox = tx === undefined ? undefined : inboxFor(this.#store, this.#layout);
    if (inbox?.requests) {
      const request = { op: "signal", id: requireId(id), at: clock.now(), options: own } as const;
      const whole = { ...request, signal: sent.name, value: sent.value };
      return (await requestChange(inbox, tx, whole)).revision;
    }
    return this.#order.change(this.#store, id, (store, found) =>
      sendSignal(store, clock, this.#nextSequence, found, sent),
    );
  }

  async sendAsking(
    ...[id, signal, value, options = {}]: SignalArguments
  ): ReturnType<TaskControl["sendAsking"]> {
    const once = { ...options, id: options.id ?? this.#nextSequence() };
    const sent = { ...signalOf(signal, value, once, this.#payloadBytesMax), asks: true as const };
    return this.#order.change(this.#store, id, async (store, found) => {
      const at = await sendSignal(store, this.#runtime.clock, this.#nextSequence, found, sent);
      return { key: keyOfSent(found, sent), at };
    });
  }

  retry(id: string, options: RetryPlanOptions & { dryRun: true }): Promise<RetryPlan>;
  retry(id: string, options?: ManualRetryOptions & { dryRun?: false }): Promise<ManualRetryReceipt>;
  retry(id: string, options?: RetryPlanOptions): Promise<ManualRetryReceipt | RetryPlan>;
  async retry(id: string, options: RetryPlanOptions = {}): Promise<ManualRetryReceipt | RetryPlan> {
    const { clock } = this.#runtime;
    const given = this.#withCopiedInput(resolveManualRetry(options, clock.now()));
    const sequence = this.#nextSequence();
    const decide = async (task: StoredTask) => {
      const edit = await this.#withNewInput(task, given, "retry");
      const facts = { clock, sequence };
      const { answer: plan, ...part } = await planAndRetry(this.#store, task, edit, facts);
      return { ...part, answer: { task, plan } };
    };
    const { answer, revision } = await this.#act("retry", id, given, decide);
    const { reruns, keeps, warnings, cautions, lateResults, divergence, others = [] } = answer.plan;
    const details = {
      ...(cautions?.length && { cautions }),
      ...(lateResults && { lateResults }),
      ...(divergence && { divergence }),
    };
    if (given.dryRun) return { reruns, keeps, warnings, ...details };
    await endBackoffs(this.#store, others, clock.now());
    const { spec, state } = answer.task;
    for (const warning of warnings)
      publish("etask:task:retry-warning", { id, name: spec.name, warning });
    const generation = generationOf(state) + (state && isFinal(state.state) ? 1 : 0);
    return { id, revision, generation, warnings };
  }

  async #edit(id: string, given: Edit): Promise<Revision> {
    const edit = this.#withCopiedInput(given);
    const decide = async (task: StoredTask) => {
      requireWaiting(task);
      if (isOtherInput(task.spec, edit.input)) await requireNotBegun(this.#store, task);
      const hasRun = edit.input !== undefined && (await hasRunSteps(this.#store, task));
      const changed = await this.#withNewInput(task, edit, "edit");
      const now = this.#runtime.clock.now();
      const edited = editPart(task, changed, now, hasRun);
      const hasBackoff = task.state?.asleep?.failing || task.spec.chunk;
      const endsBackoff = hasBackoff && (edit.dueAt ?? Infinity) <= now;
      const part = endsBackoff ? await withStepsDue(this.#store, task, edited, now) : edited;
      return { part: await holdingPermits(this.#store, task, part), answer: undefined };
    };
    const { revision } = await this.#act("edit", id, edit, decide);
    return revision;
  }

  #act<T>(
    action: "retry" | "edit",
    id: string,
    edit: Edit,
    decide: (task: StoredTask) => Promise<Decision<T>>,
  ) {
    const at = this.#runtime.clock.now();
    const record = { action, at, ...edit.author, detail: editText(edit) };
    return this.#order.change(this.#store, id, (store, found) =>
      actOnTask(store, found, record, decide, edit),
    );
  }

  /** Copies the input, so that later changes to it have no effect. */
  #withCopiedInput(edit: Edit): Edit {
    if (!edit.input) return edit;
    const value = inputOf(edit.input.value, this.#payloadBytesMax);
    return { ...edit, input: { value } };
  }

  async #withNewInput({ spec }: StoredTask, edit: Edit, way: "edit" | "retry"): Promise<Edit> {
    if (!edit.input) return edit;
    const definition = this.#registry.find(spec.name);
    const input = await resolveNewInput(this.#store, spec, definition, edit.input.value, way);
    return { ...edit, input };
  }
}

/** Whether a task has run steps since a retry last gave it another input. */
async function hasRunSteps(store: Store, task: StoredTask): Promise<boolean> {
  const { spec, state } = task;
  if (!hasSteps(state)) return false;
  if (spec.firstRound === undefined || spec.firstRound !== spec.round) return true;
  return (await readEndedRun(store, task)).records.size > 0;
}

/** A rescued task waits although a node has had its call. Another input would be a second call. */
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
