/** The streams of `runHandler`: those of a worker, in a store of their own. */
import { listAll } from "../../coordination/follower.ts";
import { requireStreamName, type StreamWriter } from "../../task/define/stream.ts";
import { parseStreamEntryKey, streamsPrefix, streamsRange } from "../../task/keys/stream-keys.ts";
import { decodeStreamEntry, readStreams } from "../../task/steps/stream-records.ts";
import type { HandlerEnd } from "../steps/engine/host.ts";
import type { Workflow } from "../steps/engine/workflow.ts";
import { AttemptStreams } from "./attempt-streams.ts";

type ChunkListener = (name: string, value: unknown) => void;

/** The streams of a workflow that has no worker. */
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

  /** Reports each chunk that counts, stream by stream. */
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
    const held = { attempt: host.attempt, lostBy: host.commits.lostBy, lose: () => {} };
    const signalOfTry = (own: AbortSignal) => AbortSignal.any([signal, own]);
    const run = { ...held, signalOfTry, spec: host.spec, signal, workflow, journal };
    const streams = new AttemptStreams(host, run);
    Object.assign(host, { streams });
    streams.begin("");
    return streams;
  }
}
