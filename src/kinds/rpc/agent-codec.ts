/**
 * Applies the app's codec, which for example encrypts payloads, inside an agent.
 *
 * The worker sends an agent its input already decoded. But if no worker confirms a result, the
 * agent writes that result to the store itself, and must encode it as the app would. So if the
 * calling app has a codec, the agent first checks that its codec can decode the task, and refuses
 * the call if it cannot.
 */
import { remember } from "../../base/collections/remember.ts";
import type { Clock } from "../../base/time/clock.ts";
import { fieldsIn } from "../../base/values/json.ts";
import { getSince } from "../../store/read-since.ts";
import type { Store } from "../../store/store.ts";
import type { Codec, CodecContext } from "../../task/codec/codec.ts";
import { Coder } from "../../task/codec/coder.ts";
import { encodingStore } from "../../task/codec/encoding-store.ts";
import { contextOf } from "../../task/codec/user-fields.ts";
import { taskKey } from "../../task/keys/keyspace.ts";
import type { CallRequest } from "./protocol.ts";

const TASKS_REMEMBERED = 10_000;

/** The codec of one agent. */
export class AgentCodec {
  /** The agent's store, wrapped so that the payloads that it writes are encoded. */
  readonly store: Store;
  readonly #coder: Coder;
  /**
   * By task id, what the codec needs to know about each recent task. It is kept in memory because a
   * task may be removed from the store while its method runs.
   */
  readonly #tasks = new Map<string, CodecContext>();

  constructor(store: Store, codec: Codec | undefined, clock: Clock) {
    this.#coder = new Coder(codec, clock);
    this.store = encodingStore(store, this.#coder, { known: (id) => this.#tasks.get(id) });
  }

  /**
   * Checks that the codec can decode the input of a call's task, and remembers the task's codec
   * context. Returns `storedResult` decoded: the result, if any, that was stored before a reboot.
   *
   * @throws DecodeFailedError (`DECODE_FAILED`), or the store's error.
   */
  async check({ task, fence }: CallRequest, storedResult: unknown): Promise<unknown> {
    const spec = fieldsIn((await getSince(this.store, taskKey(task, "spec"), fence))?.value);
    await this.#coder.decode(spec.input);
    remember(this.#tasks, task, contextOf(spec), TASKS_REMEMBERED);
    return this.#coder.decode(storedResult);
  }
}
