import type { TakingWorker } from "../../broker/moves/take.ts";
import type { Session } from "../../coordination/session.ts";
import type { Revision } from "../../store/store.ts";
import type { QueueSettings } from "./queue-settings.ts";

/** Dependencies of {@link TakeGuards}. */
export interface TakeGuardsDeps {
  readonly worker: string;
  readonly release: string | undefined;
  readonly session: Session;
  readonly settings: QueueSettings;
}

/**
 * Supplies the guards of each take. A take applies only if
 *
 * - the worker's session is alive;
 * - the settings of the task's queue are those that the worker knows;
 * - with `queues: "*"`, so are the paused task types (`broker/types.ts`);
 * - the worker's `refused` key is unchanged. The worker rewrites this key to void all takes that it
 *   has sent so far, so that a delayed duplicate of a refused take cannot apply later
 *   (`broker/moves/refused-takes.ts`).
 */
export class TakeGuards {
  readonly #deps: TakeGuardsDeps;
  /** The revision of the worker's `refused` key; 0 while there is none. */
  #refusedAt: Revision = 0;

  constructor(deps: TakeGuardsDeps) {
    this.#deps = deps;
  }

  /** Whether the worker has ever voided its takes, which leaves the `refused` key in the store. */
  get hasVoided(): boolean {
    return this.#refusedAt > 0;
  }

  /** The worker and the guards of a take that is sent now. */
  current(): TakingWorker {
    const { worker, release, session, settings } = this.#deps;
    return {
      worker,
      release,
      alive: session.alive(),
      settingsRevision: (queue) => settings.of(queue).revision,
      typesRevision: settings.typesRevision,
      refusedAt: this.#refusedAt,
    };
  }

  /** Notes that the `refused` key was written at this revision, which later takes must expect. */
  noteVoidedAt(refusedAt: Revision): void {
    this.#refusedAt = Math.max(this.#refusedAt, refusedAt);
  }
}
