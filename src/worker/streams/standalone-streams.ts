/**
 * Implements `ctx.stream` for `runHandler`, which runs a handler without a worker. The chunks are
 * written by the same code as in a worker, but to the workflow's private store. When the handler
 * has ended, they are read back and passed to a listener.
 */
import { listAll } from "../../coordination/follower.ts";
import { requireStreamName, type StreamWriter } from "../../task/define/stream.ts";
import { parseStreamEntryKey, streamsPrefix, streamsRange } from "../../task/keys/stream-keys.ts";
import { decodeStreamEntry, readStreams } from "../../task/steps/stream-records.ts";
import type { HandlerEnd } from "../steps/engine/host.ts";
import type { Workflow } from "../steps/engine/workflow.ts";
import { AttemptStreams } from "./attempt-streams.ts";

type ChunkListener = (name: string, value: unknown) => void;

/** The streams of a workflow that has no worker. They are set up on first use. */
export class StandaloneStreams {
  readonly #workflow: Workflow;
  readonly #signal: AbortSignal;
  readonly #report: ChunkListener | undefined;
  #streams: AttemptStreams | undefined;

  constructor(workflow: Workflow, signal: AbortSignal, report: ChunkListener | undefined) {
    this.#workflow = workflow;
    this.#signal = signal;
    this.#report = report;
  }

  writer<Value>(stream: unknown): StreamWriter<Value> {
    this.#streams ??= this.#open();
    return this.#streams.writer(requireStreamName(stream));
  }

  /**
   * Ends the streams, and reports their chunks stream by stream. Chunks of work that was repeated
   * or discarded are left out: their group (`part`) is marked as `reset`.
   */
  async close(end: HandlerEnd): Promise<void> {
    if (!this.#streams) return;
    await this.#streams.close(end);
    const { store, attempt } = this.#workflow.host;
    const { parts } = await readStreams(store, streamsPrefix(attempt.id, 0));
    for (const { key, value } of (await listAll(store, streamsRange())).entries) {
      const part = parts.get(parseStreamEntryKey(key).part);
      if (!part || part.reset) continue;
      const chunks = decodeStreamEntry(value).values as unknown[];
      for (const chunk of chunks) this.#report?.(part.name, chunk);
    }
  }

  #open(): AttemptStreams {
    const [workflow, signal] = [this.#workflow, this.#signal];
    const { host, journal } = workflow;
    // No other worker can take this attempt's task, so there is no loss to react to.
    const held = {
      attempt: host.attempt,
      hasLostTask: host.commits.hasLostTask,
      onTaskLost: () => {},
    };
    const signalOfTry = (own: AbortSignal) => AbortSignal.any([signal, own]);
    const run = { ...held, signalOfTry, spec: host.spec, signal, workflow, journal };
    const streams = new AttemptStreams(host, run);
    // The workflow engine reports its steps to `host.streams` from now on.
    Object.assign(host, { streams });
    streams.begin("");
    return streams;
  }
}
