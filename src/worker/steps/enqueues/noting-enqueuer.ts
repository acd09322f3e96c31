/**
 * The enqueuer that a handler uses outside of its steps. It looks each call up in the attempt's
 * {@link EnqueueNotes}, and passes on only those that no earlier call of the handler has made.
 */
import { Breather } from "../../../base/async/breather.ts";
import { digestOf } from "../../../base/values/digest.ts";
import {
  EnqueueCutError,
  type EnqueuedCount,
  EnqueuePartialError,
  type EnqueueRequest,
  type Enqueuer,
} from "../../../task/define/enqueuer.ts";
import type { TaskHandle } from "../../../task/define/handle.ts";
import { inputOf } from "../../../task/read/task-payloads.ts";
import type { NotedEnqueue } from "../../../task/steps/step-record.ts";
import type { EnqueueNotes } from "./enqueue-notes.ts";
import { firstHandle, notedHandle } from "./noted-handle.ts";

/** Wraps `direct`. `home` is the `place` of the handler's app, and `prefix` that of its steps. */
export class NotingEnqueuer implements Enqueuer {
  readonly payloadBytesMax: Enqueuer["payloadBytesMax"];
  readonly handle: Enqueuer["handle"];
  readonly #direct: Enqueuer;
  readonly #notes: EnqueueNotes;
  readonly #prefix: string;
  readonly #otherStore: string | undefined;

  constructor(direct: Enqueuer, notes: EnqueueNotes, home: unknown, prefix: string) {
    this.payloadBytesMax = direct.payloadBytesMax;
    this.handle = direct.handle;
    this.#direct = direct;
    this.#notes = notes;
    this.#prefix = prefix;
    this.#otherStore = direct.place === home ? undefined : String(direct.place);
  }

  async enqueue(...[request, wait]: Parameters<Enqueuer["enqueue"]>): Promise<TaskHandle> {
    const { note, first } = this.#lookUp(request);
    if (first) return first;
    const sent = this.#direct.enqueue(request, wait);
    return this.#notes.sending.track(sent.then((it) => notedHandle(it, note, this.#notes)));
  }

  enqueueMany(...args: Parameters<Enqueuer["enqueueMany"]>): Promise<TaskHandle[]> {
    return this.#notes.sending.track(this.#enqueueList(...args));
  }

  async #enqueueList(...[requests, wait]: Parameters<Enqueuer["enqueueMany"]>) {
    const handles: (TaskHandle | undefined)[] = [];
    const fresh: { request: EnqueueRequest; note: NotedEnqueue | undefined; index: number }[] = [];
    const breather = new Breather(this.#notes.clock);
    for (const item of requests) {
      const request = item instanceof Promise ? await item : item;
      const { note, first } = this.#lookUp(request, `[${handles.length}]`);
      if (!first) fresh.push({ request, note, index: handles.length });
      handles.push(first);
      if (breather.isDue) await breather.breathe();
    }
    const merge = (landed: readonly TaskHandle[], missing = new Set<number>()) => {
      for (const [at, { note, index }] of fresh.filter((_, at) => !missing.has(at)).entries())
        handles[index] ??= notedHandle(landed[at] as TaskHandle, note, this.#notes);
      return handles.filter((handle) => handle !== undefined);
    };
    // An error must describe the caller's whole list.
    const complete = (sent: Promise<TaskHandle[]>): Promise<TaskHandle[]> =>
      sent.then(merge, (error: unknown) => {
        if (!(error instanceof EnqueuePartialError)) throw error;
        const landed = merge(error.landed, new Set(error.missing.map(({ index }) => index)));
        const missing = error.missing.map((it) => ({ ...it, index: fresh[it.index]?.index ?? 0 }));
        const resume: typeof error.resume = (again) => complete(error.resume(again));
        throw new EnqueuePartialError(landed, missing, error.cause, resume);
      });
    const list = fresh.map(({ request }) => request);
    return list.length === 0 ? merge([]) : complete(this.#direct.enqueueMany(list, wait));
  }

  enqueueEach(
    ...[requests, kind, wait]: Parameters<Enqueuer["enqueueEach"]>
  ): Promise<EnqueuedCount> {
    /** The notes of the first inputs. Each says whether its input was left out. */
    const read: { note: NotedEnqueue; isSkipped: boolean }[] = [];
    const noteFor = (request: EnqueueRequest) => this.#noteFor(request, `[${read.length}]`, true);
    async function* fresh() {
      for await (const request of { [Symbol.asyncIterator]: () => requests }) {
        const note = noteFor(request);
        if (note) read.push({ note, isSkipped: note.sent !== undefined });
        if (!note?.sent) yield request;
      }
    }
    // Only the sums are known, so the first inputs count as those that have created a task.
    const merge = (sent: EnqueuedCount): EnqueuedCount => {
      const total = { ...sent };
      let index = 0;
      for (const { note, isSkipped } of read) {
        if (isSkipped) total.accepted += 1;
        else if (index === sent.accepted) break;
        else note.sent = { enqueued: index++ < sent.created ? "created" : "joined" };
        if (isSkipped && note.sent?.enqueued === "created") total.created += 1;
      }
      return total;
    };
    const complete = (sent: Promise<EnqueuedCount>): Promise<EnqueuedCount> =>
      sent.then(merge, (error: unknown) => {
        if (!(error instanceof EnqueueCutError)) throw error;
        const resume: typeof error.resume = (again) => complete(error.resume(again));
        throw new EnqueueCutError(merge(error.count), error.cause, resume);
      });
    return this.#notes.sending.track(complete(this.#direct.enqueueEach(fresh(), kind, wait)));
  }

  /** The note of a call, and the handle of its task if it has one already. */
  #lookUp(request: EnqueueRequest, at = "") {
    const note = this.#noteFor(request, at, false);
    if (!note?.sent) return { note };
    // The handler may change the input before the task turns out to be gone.
    const copy = { ...request, input: inputOf(request.input, this.payloadBytesMax) };
    const sendAgain = () => this.#direct.enqueue(copy);
    return {
      first: firstHandle(this.handle(note.sent.id as string), note, this.#notes, sendAgain),
    };
  }

  /**
   * The digest covers what is to be done, where and for whom. It leaves out how the task is run,
   * such as its retries and limits: a deploy that changes these must repeat nothing. A start time
   * is often computed from the clock, so it counts only for a call that may move another task.
   */
  #noteFor(request: EnqueueRequest, at: string, lacksHandle: boolean) {
    const { name, options, claim, signal, tx } = request;
    return this.#notes.noteFor(name, this.#prefix, () => {
      // A transaction may yet be rolled back, and a replay repeats its other writes too.
      if (tx !== undefined) return "";
      const { queue, tags, headers } = options.settings;
      return digestOf([
        [this.#prefix, lacksHandle, this.#otherStore],
        [name, inputOf(request.input, this.payloadBytesMax, name, at), options.id, claim?.key],
        [queue, tags, headers, claim && [options.delayMs, options.at]],
        signal && [signal.signal.name ?? signal.signal, signal.value, signal.id],
      ]).slice(0, 16);
    });
  }
}
