import { PART_OPS_MAX } from "../../store/limits.ts";
import { del, keyPresent, keyUnchanged, type Part, put, type Write } from "../../store/part.ts";
import { PassingStore } from "../../store/passing-store.ts";
import type { Entry, PartResult, Store } from "../../store/store.ts";
import { cleanupWrite } from "../../task/indexes/cleanup.ts";
import { parseTaskKey, taskKey } from "../../task/keys/keyspace.ts";
import { joinedKey, parseRequestKey } from "../../task/keys/request-keys.ts";
import { encodeRecord } from "../../task/records/records.ts";

/** The id that an enqueue has returned to its caller, and `requestedAt` as in a spec. */
interface JoinableCall {
  readonly id: string;
  readonly at: number;
}

/**
 * A view of the store on which an ordinary operation carries out a request exactly once.
 *
 * The part of the operation's effect, the one with a witness, is guarded by the request and deletes
 * it. If that part is full, {@link finish} deletes the request. Only a cancel or a `signalOrStart`
 * can be that large, and repeating them changes nothing.
 */
export class ConsumingStore extends PassingStore {
  /** Whether the request is gone. If another process was faster, `commit` throws. */
  isConsumed = false;
  readonly #request: Entry;
  readonly #call: JoinableCall | undefined;

  /** The id of `call` will lead to the task that it joins. */
  constructor(below: Store, request: Entry, call?: JoinableCall) {
    super(below);
    this.#request = request;
    this.#call = call;
  }

  override async commit(parts: readonly Part[]): Promise<PartResult[]> {
    const [part] = parts;
    if (part?.witness === undefined || this.isConsumed) return this.below.commit(parts);
    return [await this.#consume(part, parseTaskKey(part.witness)?.id)];
  }

  /** Consumes the request if the operation on the task `id` had nothing to write. */
  async finish(id: string): Promise<void> {
    if (!this.isConsumed && this.#call && this.#call.id !== id) {
      // Nothing would clean up after a task that is gone already, as that of a throttle may be.
      await this.#consume({ guards: [keyPresent(taskKey(id, "spec"))], writes: [] }, id);
    }
    if (!this.isConsumed) await this.#consume({ guards: [], writes: [] }, undefined);
  }

  async #consume(part: Part, task: string | undefined): Promise<PartResult> {
    const { key, modRevision } = this.#request;
    const writes = [...part.writes, ...this.#writesFor(task)];
    const fits = writes.length <= PART_OPS_MAX;
    const guards = [...part.guards, keyUnchanged(key, modRevision)];
    const otherwise = [...(part.otherwise ?? []), key];
    const whole = { ...part, guards, otherwise, ...(fits && { writes }) };
    const result = (await this.below.commit([whole]))[0] as PartResult;
    this.isConsumed = result.applied ? fits : result.reads.at(-1) === undefined;
    if (this.isConsumed && !result.applied) throw new Error(`${key} was carried out already.`);
    return { ...result, reads: result.reads.slice(0, -1) };
  }

  #writesFor(task: string | undefined): Write[] {
    const { marker, place } = parseRequestKey(this.#request.key);
    const writes = [del(this.#request.key), del(marker)];
    if (!this.#call || task === undefined || task === this.#call.id) return writes;
    const key = joinedKey(this.#call.id);
    const cleanup = cleanupWrite(task, `joined.${place}`, { keys: [key] });
    return [...writes, put(key, encodeRecord({ id: task, requestedAt: this.#call.at })), cleanup];
  }
}
