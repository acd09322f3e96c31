/** Builds the message of a turn from its transcript, and passes it to `save`. */

import { hidden, isReasoning, isTransient } from "../client/chat-parts.ts";
import { storedSteps, withLateResults } from "./late-results.ts";
import { uiMessageOf } from "./message.ts";
import type { ai } from "./sdk.ts";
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
  /** The chunks of the finished message. */
  #finished: ai.UIMessageChunk[] | undefined;
  /** The number of chunks that were added after that. */
  #added = 0;
  #saving: Promise<unknown> = Promise.resolve();
  #partial: Promise<void> | undefined;

  /** `loopChunks` is the loop's own list, which keeps growing. */
  constructor(turn: Turn, loopChunks: Chunks) {
    this.turn = turn;
    this.#loopChunks = loopChunks;
  }

  /** Has the message saved as far as it got, if the workflow is cancelled or fails. */
  saveOnUndo(): void {
    const { turn } = this;
    if (!turn.options.save) return;
    const undo = async () => {
      if (this.#finished && this.#added === 0) return;
      if (await this.#wouldShorten()) return;
      const stored = await turn.transcript.partial(this.#loopChunks);
      const message = await this.#messageOf(await withLateResults(turn, stored, this.#loopChunks));
      const hasContent = message.parts.some(({ type }) => !["step-start", "custom"].includes(type));
      if (hasContent) await turn.options.save?.(message);
    };
    const undoing = { undo, undoIfUnsure: true, undoRetry: SAVE_RETRY } as const;
    // An empty step that only carries the undo. A manual retry repeats it, and nothing else.
    this.#partial = turn.ctx.step(turn.name("partial"), () => {}, undoing);
    this.#partial.catch(() => {});
  }

  /** Saves the finished message, and resolves to it. */
  async finish(): Promise<ai.UIMessage> {
    const { ctx, transcript, options } = this.turn;
    await this.#partial;
    // This empty step flushes the stream, which is stored before a step's result. compat(data): a
    // workflow that passed this point without the step has recorded a later one.
    const name = this.turn.name("shown");
    if (ctx.since(name)) await ctx.step(name, () => {});
    const chunks = await transcript.whole(this.#loopChunks);
    const message = await this.#messageOf(chunks);
    if (options.save) await this.#saveStep(this.turn.name("save"), async () => message);
    this.#finished = chunks;
    return message;
  }

  /** A function that adds the app's chunks. After the turn, each one saves the message again. */
  adder(): (chunk: ai.UIMessageChunk) => Promise<void> {
    const { transcript, options } = this.turn;
    const write = transcript.adder();
    return (chunk) => {
      const finished = this.#finished;
      if (!finished || isTransient(chunk)) return write(chunk);
      if (this.#added === 0) transcript.markReturn();
      this.#added += 1;
      const written = write(chunk);
      if (!options.save) return written;
      finished.push(chunk);
      return this.#saveStep(this.turn.name("save", this.#added), () => this.#messageOf(finished));
    };
  }

  /**
   * Whether saving now could replace a saved message with a shorter one. Without a stream, a replay
   * that has ended early has only some of the chunks.
   */
  async #wouldShorten(): Promise<boolean> {
    const { turn } = this;
    if (this.#finished || turn.stream !== false) return false;
    const steps = await storedSteps(turn.ctx);
    return steps.some(({ name, state }) => name === turn.name("save") && state === "done");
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

  async #messageOf(chunks: Chunks): Promise<ai.UIMessage> {
    const { transcript, options } = this.turn;
    const message = await uiMessageOf(transcript.id, structuredClone(chunks));
    if (options.sendReasoning !== false) return message;
    const parts = message.parts.map((part) => (isReasoning(part) ? hidden(part) : part));
    return { ...message, parts };
  }
}
