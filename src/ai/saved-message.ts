/**
 * Builds the assistant's message of one call of `runAgent` from its chunks, the AI SDK's UI events,
 * and passes it to the user's `save` option.
 *
 * The message is saved on three occasions:
 *
 * - Normally, in a step at the end of the turn (`finish`).
 * - Again when `messageWriter` adds a chunk that is not transient after the turn (`appWriter`).
 * - As far as it got, in an undo, if the workflow is cancelled or fails (`saveOnUndo`).
 */

import { isReasoning, isTransient, markHidden } from "../client/chat-parts.ts";
import { storedSteps, withLateResults } from "./late-results.ts";
import { uiMessageOf } from "./message.ts";
import type { ai } from "./sdk.ts";
import { RETURN_MARKER } from "./transcript.ts";
import { chunksSoFar, finishedChunks } from "./transcript-reader.ts";
import type { Turn } from "./turn.ts";

type Chunks = readonly ai.UIMessageChunk[];

/** A short outage of the database must not lose an answer that is paid for. */
const SAVE_RETRY = { attempts: 8 };

/** The message of one call of `runAgent`. */
export class SavedMessage {
  readonly turn: Turn;
  /** Whether `runAgent` has neither returned nor thrown. */
  isRunning = true;
  readonly #loopChunks: Chunks;
  /** The chunks of the message, once `finish` has completed. */
  #finished: ai.UIMessageChunk[] | undefined;
  /** The number of chunks that user code has added since `finish`. */
  #addedCount = 0;
  /** The end of the chain on which the save steps call `save`, one at a time. */
  #saving: Promise<unknown> = Promise.resolve();
  /** The step that carries the undo of `saveOnUndo`. */
  #undoStep: Promise<void> | undefined;

  /** `loopChunks` is the list to which the agent's loop appends its chunks, so it keeps growing. */
  constructor(turn: Turn, loopChunks: Chunks) {
    this.turn = turn;
    this.#loopChunks = loopChunks;
  }

  /** Registers an undo that saves the partial message if the workflow is cancelled or fails. */
  saveOnUndo(): void {
    const { turn } = this;
    if (!turn.options.save) return;
    const undo = async () => {
      if (this.#finished && this.#addedCount === 0) return;
      if (await this.#wouldShorten()) return;
      const stored = await chunksSoFar(turn, this.#loopChunks);
      const message = await this.#messageOf(await withLateResults(turn, stored, this.#loopChunks));
      const hasContent = message.parts.some(({ type }) => !["step-start", "custom"].includes(type));
      if (hasContent) await turn.options.save?.(message);
    };
    const undoing = { undo, undoIfUnsure: true, undoRetry: SAVE_RETRY } as const;
    // An empty step that only carries the undo. A manual retry repeats it, and nothing else.
    this.#undoStep = turn.ctx.step(turn.stepName("partial"), () => {}, undoing);
    this.#undoStep.catch(() => {});
  }

  async finish(): Promise<ai.UIMessage> {
    const { ctx, options } = this.turn;
    await this.#undoStep;
    // All chunks must be stored before they are read back. An empty step ensures that, because the
    // stream is flushed before a step's result. compat(data): `ctx.since` skips the step in a
    // workflow that has already passed this point without it.
    const name = this.turn.stepName("shown");
    if (ctx.since(name)) await ctx.step(name, () => {});
    const chunks = await finishedChunks(this.turn, this.#loopChunks);
    const message = await this.#messageOf(chunks);
    if (options.save) await this.#saveStep(this.turn.stepName("save"), async () => message);
    this.#finished = chunks;
    return message;
  }

  /**
   * Returns the function with which `messageWriter` adds chunks. During the turn it only writes
   * them to the stream. After the turn, each chunk that is not transient also saves the message
   * again, in a step.
   */
  appWriter(): (chunk: ai.UIMessageChunk) => Promise<void> {
    const { transcript, options } = this.turn;
    const write = transcript.appWriter();
    return (chunk) => {
      const finished = this.#finished;
      if (!finished || isTransient(chunk)) return write(chunk);
      // The marker keeps these late chunks out of the message that `finish` builds in a replay.
      if (this.#addedCount === 0) void transcript.appWriter()(RETURN_MARKER);
      this.#addedCount += 1;
      const written = write(chunk);
      if (!options.save) return written;
      finished.push(chunk);
      return this.#saveStep(this.turn.stepName("save", this.#addedCount), () =>
        this.#messageOf(finished),
      );
    };
  }

  /**
   * Whether the undo could replace a completely saved message with a shorter one. That can happen
   * with `stream: false`: the chunks then come from the replay, which may have ended early.
   */
  async #wouldShorten(): Promise<boolean> {
    const { turn } = this;
    if (this.#finished || turn.stream !== false) return false;
    const steps = await storedSteps(turn.ctx);
    return steps.some(({ name, state }) => name === turn.stepName("save") && state === "done");
  }

  #saveStep(name: string, messageOf: () => Promise<ai.UIMessage>): Promise<void> {
    const { ctx, options } = this.turn;
    const store = async () => void (await options.save?.(await messageOf()));
    // One at a time, so that an older message never replaces a newer one.
    const afterEarlier = () => {
      const stored = this.#saving.then(store);
      this.#saving = stored.catch(() => {});
      return stored;
    };
    return ctx.step(name, afterEarlier, { retry: SAVE_RETRY });
  }

  /** Builds the message. With `sendReasoning: false`, reasoning is marked as not for browsers. */
  async #messageOf(chunks: Chunks): Promise<ai.UIMessage> {
    const { transcript, options } = this.turn;
    const message = await uiMessageOf(transcript.id, structuredClone(chunks));
    if (options.sendReasoning !== false) return message;
    const parts = message.parts.map((part) => (isReasoning(part) ? markHidden(part) : part));
    return { ...message, parts };
  }
}
