import type { TakerFacts } from "../../broker/moves/take.ts";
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
 * The guards of a worker's takes: its session, the settings of the queues, and a key that the
 * worker rewrites to *void* its earlier takes, so that a delayed duplicate of a refused take cannot
 * apply (`broker/moves/refused-takes.ts`).
 */
export class TakeGuards {
  readonly #deps: TakeGuardsDeps;
  #refusedAt: Revision = 0;

  constructor(deps: TakeGuardsDeps) {
    this.#deps = deps;
  }

  /** Whether the worker has ever made its takes void, which leaves a key under `hand/`. */
  get hasVoided(): boolean {
    return this.#refusedAt > 0;
  }

  /** The worker and the guards of a take that is sent now. */
  current(): TakerFacts {
    const { worker, release, session, settings } = this.#deps;
    return {
      worker,
      release,
      alive: session.alive(),
      settingsRevision: (queue) => settings.of(queue).revision,
      refusedAt: this.#refusedAt,
    };
  }

  /** Notes that the worker's takes were made void at this revision. */
  voided(refusedAt: Revision): void {
    this.#refusedAt = Math.max(this.#refusedAt, refusedAt);
  }
}
