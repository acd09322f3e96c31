/**
 * Gives a call by name the queue and priority that workers have published for its type.
 *
 * After a rollback, the record has the newer definition until a worker restores the older one, and
 * may name a queue that nobody serves any more. The call then stays in the default queue, where a
 * worker applies its own definition (`worker/run/by-name.ts`). So does a call that comes before
 * the record.
 *
 * A type that collects items has no placement: a call by name is refused.
 */
import type { Store } from "../../store/store.ts";
import { needsDefinition } from "../../task/define/collecting.ts";
import type { EnqueueRequest } from "../../task/define/enqueuer.ts";
import { missingPlacement, type Placement } from "../../task/enqueue/placement.ts";
import {
  type PublishedDefinition,
  type PublishedDefinitions,
  readPublished,
} from "../../task/enqueue/published-definition.ts";
import { definitionKey } from "../../task/keys/definition-keys.ts";
import { DEFAULT_QUEUE, takesFrom } from "../../task/keys/names.ts";
import { readWorkers } from "../../task/read/live-workers.ts";
import { isStored } from "../declarations/rule.ts";

/** The placements of task types, as one app knows them. Each is at most a second old. */
export class Placements {
  readonly #store: Store;
  readonly #definitions: PublishedDefinitions;
  /** By the read that it follows from. Calls share it, and so keep their order. */
  readonly #found = new WeakMap<object, Promise<Placement | undefined>>();

  constructor(store: Store, definitions: PublishedDefinitions) {
    this.#store = store;
    this.#definitions = definitions;
  }

  /**
   * The placement for calls by name; `undefined` if there is none.
   *
   * @throws StoreError, or InvalidOptionsError if the type collects items.
   */
  find(name: string): Promise<Placement | undefined> {
    const read = this.#definitions.find(name);
    return this.#found.getOrInsertComputed(read, () => {
      const found = read.then((published) => {
        if (published?.collected) throw needsDefinition(name);
        return unlessAbandoned(this.#store, name, published);
      });
      found.catch(() => this.#found.delete(read));
      return found;
    });
  }

  /** Whether the record would change one of these calls of a type. Reads only in `transaction`. */
  async wouldChange(
    transaction: Pick<Store, "get">,
    name: string,
    calls: readonly EnqueueRequest[],
  ): Promise<boolean> {
    const published = await this.#definitions.findIn(transaction, name);
    if (published?.collected) throw needsDefinition(name);
    return calls.some(({ options }) => missingPlacement(options.settings, published));
  }
}

/** Like {@link Placements.find}, with fresh reads. */
export async function readPlacement(store: Store, name: string): Promise<Placement | undefined> {
  return unlessAbandoned(store, name, await readPublished(store, name));
}

/** The request with what it lacks of the placement. */
export function withPlacement(request: EnqueueRequest, placement?: Placement): EnqueueRequest {
  const { options } = request;
  const missing = placement && missingPlacement(options.settings, placement);
  if (!missing) return request;
  return { ...request, options: { ...options, settings: { ...options.settings, ...missing } } };
}

/** The record, unless all workers have other code, and serve `default` but not its queue. */
async function unlessAbandoned(
  store: Store,
  name: string,
  published: PublishedDefinition | undefined,
): Promise<Placement | undefined> {
  if (published?.queue === undefined) return published;
  const workers = (await readWorkers(store)).filter(({ kinds }) => kinds.includes(name));
  const isServed = (queue: string) => workers.some(({ queues }) => takesFrom(queues, queue));
  const isDeclared = workers.some(({ declares }) => {
    const declaration = declares?.[definitionKey(name)];
    return declaration && isStored(declaration, published);
  });
  const isAbandoned = !isDeclared && !isServed(published.queue) && isServed(DEFAULT_QUEUE);
  return isAbandoned ? undefined : published;
}
