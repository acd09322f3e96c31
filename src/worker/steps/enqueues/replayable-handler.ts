import type { Attempt } from "../../../task/attempts/attempt.ts";
import type { HandlerHere } from "../../../task/attempts/attempt-here.ts";
import type { Enqueuer, ReplayableHere } from "../../../task/define/enqueuer.ts";
import type { EventReport } from "../../../task/records/event-report.ts";
import { currentContext } from "../engine/scope.ts";
import type { EnqueueNotes, EnqueuingRun } from "./enqueue-notes.ts";
import { NotingEnqueuer } from "./noting-enqueuer.ts";

/** An attempt that creates its notes at the first enqueue, unless it is over by then. */
export interface NotingRun extends Pick<EnqueuingRun, "workflow"> {
  readonly attempt?: Attempt;
  readonly scope?: HandlerHere | undefined;
  ensureEnqueues(): EnqueueNotes | undefined;
}

/** The async context of one call of a handler that may be a workflow. */
export class ReplayableHandler implements ReplayableHere {
  readonly attempt: Attempt | undefined;
  readonly #run: NotingRun;
  readonly #home: unknown;
  readonly #prefix: string;

  /** `home` is the `place` of the handler's app. In a chunk, `prefix` identifies the input. */
  constructor(run: NotingRun, home: unknown, prefix: string) {
    this.attempt = run.attempt;
    this.#run = run;
    this.#home = home;
    this.#prefix = prefix;
  }

  get enqueuing(): HandlerHere["enqueuing"] {
    return this.#run.scope?.enqueuing;
  }

  enqueuerFor(direct: Enqueuer): Enqueuer {
    const notes = this.#notesHere();
    return notes ? new NotingEnqueuer(direct, notes, this.#home, this.#prefix) : direct;
  }

  /** One note covers the whole send: a replay must not repeat its cancel and skip its start. */
  async sendOnce(
    event: string,
    digestOf: () => string,
    send: () => Promise<EventReport>,
  ): Promise<EventReport> {
    const notes = this.#notesHere();
    if (!notes) return send();
    const note = notes.noteFor(event, this.#prefix, () => {
      const digest = digestOf();
      return digest && `${this.#prefix}${digest}`;
    });
    if (note?.sent?.report) return { ...note.sent.report };
    const sent = send().then((report) => {
      if (note) note.sent = { enqueued: "created", report: { ...report } };
      return report;
    });
    return notes.sending.track(sent);
  }

  /** The attempt's notes, unless the running code belongs to a step. */
  #notesHere(): EnqueueNotes | undefined {
    // The context may also be that of another workflow's step, which has started this task.
    const { scope, call } = currentContext() ?? {};
    const isInStep = call !== undefined && scope?.root === this.#run.workflow?.scope.root;
    return isInStep ? undefined : this.#run.ensureEnqueues();
  }
}
