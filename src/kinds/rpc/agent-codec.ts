/**
 * An agent gets its inputs decoded, but stores the results that no worker has confirmed. So it
 * accepts the call of an encrypted task only if it has the task's key.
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
  /** Encodes what the agent writes. */
  readonly store: Store;
  readonly #coder: Coder;
  /** The codec context of each recent task, because a task may be removed while its method runs. */
  readonly #tasks = new Map<string, CodecContext>();

  constructor(store: Store, codec: Codec | undefined, clock: Clock) {
    this.#coder = new Coder(codec, clock);
    this.store = encodingStore(store, this.#coder, { known: (id) => this.#tasks.get(id) });
  }

  /**
   * Checks that the agent can decode the task of a call. Returns `promised` decoded: the result
   * that the agent stored for the call before a reboot (`restarts.ts`), if any.
   *
   * @throws DecodeFailedError (`DECODE_FAILED`), or the store's error.
   */
  async check({ task, fence }: CallRequest, promised: unknown): Promise<unknown> {
    const spec = fieldsIn((await getSince(this.store, taskKey(task, "spec"), fence))?.value);
    await this.#coder.decode(spec.input);
    remember(this.#tasks, task, contextOf(spec), TASKS_REMEMBERED);
    return this.#coder.decode(promised);
  }
}
