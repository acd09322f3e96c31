import { tmpdir } from "node:os";
import type { Contender, Limit, Servers } from "./contender.ts";
import type { Crew, Role } from "./crew.ts";
import type { Figures } from "./figures.ts";
import type { ProgramProcess } from "./program-process.ts";
import type { Ended, WorkReply } from "./protocol.ts";
import type { Sizes } from "./sizes.ts";
import { cpuSecondsOf, diskWrittenBytes, peakBytes, resetPeaks } from "./usage.ts";

const MIB = 1024 ** 2;
const OPEN_MS_MAX = 60_000;
const START_MS_MAX = 30_000;
const STOP_MS_MAX = 60_000;
/** Twice the interval at which busy workers report. */
const REPORT_MS_MAX = 100;

/** What a command may take beyond the time that it is told to use. */
export const SLACK_MS = 60_000;

/** Tasks that are enqueued before enqueueing is timed: so long is a program slower than later. */
export const WARM_UP = { count: 20_000, forMs: 700 };

/** What is left out at the start of a drain: that long, or that share of the tasks. */
export const DRAIN_WARM = { forMs: 1_000, share: 0.25 };

/** Who works, on what, and for how long at most. */
export interface Drain {
  readonly queue: string;
  readonly workers?: number;
  readonly concurrency?: number;
  readonly limit?: Limit;
  /** Stop after so many, or so long after the start that is not counted. */
  readonly count: number;
  readonly forMs: number;
}

/** What is known of a contender from the scenarios of this round that came before. */
export interface Rates {
  bulk?: number;
  /** Of a backlog whose tasks have no limit. */
  unlimited?: number;
}

/**
 * The servers of a contender for one scenario, and the programs of its crew on them, which are
 * opened when they are needed.
 */
export class Stage implements AsyncDisposable {
  readonly contender: Contender;
  readonly sizes: Sizes;
  readonly rates: Rates;
  readonly servers: Servers;
  readonly #crew: Crew;
  readonly #programs: ProgramProcess[] = [];
  #producer: Promise<ProgramProcess> | undefined;
  readonly #workers: Promise<ProgramProcess>[] = [];

  constructor(
    contender: Contender,
    { servers, crew }: { readonly servers: Servers; readonly crew: Crew },
    sizes: Sizes,
    rates: Rates,
  ) {
    this.contender = contender;
    this.#crew = crew;
    this.sizes = sizes;
    this.rates = rates;
    this.servers = servers;
  }

  /** The program that produces. */
  producer(): Promise<ProgramProcess> {
    this.#producer ??= this.#open("producer");
    return this.#producer;
  }

  /** A queue that nobody has used yet, known to the producer. */
  async queue(name: string): Promise<string> {
    const producer = await this.producer();
    await producer.ask("prepare", { queue: name }, SLACK_MS);
    return name;
  }

  /** Lets the producer become as fast as it gets. */
  async warmUp(bytes: number): Promise<void> {
    const producer = await this.producer();
    const queue = await this.queue("warm");
    await producer.ask("enqueue", { queue, bytes, inFlight: 100, ...WARM_UP }, SLACK_MS);
    await this.settle();
  }

  /** Gives the servers the state of ones that have held this data for a while. */
  async settle(): Promise<void> {
    await this.servers.maintain?.();
  }

  /**
   * Programs that are going to work; the producer itself where that is one process. Those that were
   * asked for before are the same; asked for together with the producer, they start beside it.
   */
  async workers(count = 1): Promise<readonly ProgramProcess[]> {
    if (this.contender.oneProcess) return [await this.producer()];
    while (this.#workers.length < count) {
      this.#workers.push(this.#open(`worker ${this.#workers.length}`));
    }
    return Promise.all(this.#workers.slice(0, count));
  }

  /**
   * Lets workers work until `count` tasks have ended or the time is over, and stops them. Rate and
   * costs are those after the start, see {@link DRAIN_WARM}.
   */
  async drain(drain: Drain): Promise<Figures & { readonly replies: readonly WorkReply[] }> {
    const { queue, count, forMs, limit, concurrency = this.contender.concurrency } = drain;
    const workers = await this.workers(drain.workers);
    await this.settle();
    const work = { queue, concurrency, ...(limit && { limit }) };
    const cold = await this.#usage(workers);
    await Promise.all(workers.map((worker) => worker.ask("work", work, START_MS_MAX)));
    await this.finished(workers, count * DRAIN_WARM.share, DRAIN_WARM.forMs);
    const warm = await this.#atNextReport(workers, count);
    await this.finished(workers, count, forMs);
    const last = await this.#atNextReport(workers, count);
    const peaks = await this.#peaks(workers);
    const replies = await this.stop(workers);
    const worked = replies.filter(({ finished }) => finished > 0);
    const finished = worked.reduce((sum, reply) => sum + reply.finished, 0);
    if (finished === 0) throw new Error(`Nothing ended within ${forMs} ms.`);
    const counted = last.finished - warm.finished;
    // A backlog that was gone before it could be looked at twice is timed as a whole.
    const whole = warm.finished === 0 || counted < finished / 2;
    const firstAt = Math.min(...worked.map((reply) => reply.firstAt));
    const lastAt = Math.max(...worked.map((reply) => reply.lastAt));
    const rate = whole
      ? (finished * 1_000) / (lastAt - firstAt)
      : (counted * 1_000) / (last.at - warm.at);
    const costs = whole ? costsOf(cold, last, last.finished) : costsOf(warm, last, counted);
    return { replies, rate, ...costs, ...peaks };
  }

  /** Stops workers and tells what they did. */
  stop(workers: readonly ProgramProcess[]): Promise<readonly WorkReply[]> {
    return Promise.all(workers.map((worker) => worker.ask("stop", {}, STOP_MS_MAX)));
  }

  /** What `action` costs for each of the tasks that it says it has dealt with. */
  async measure(
    programs: readonly ProgramProcess[],
    action: () => Promise<number>,
  ): Promise<Figures> {
    const before = await this.#usage(programs);
    const count = await action();
    const after = await this.#usage(programs);
    return { ...costsOf(before, after, count), ...(await this.#peaks(programs)) };
  }

  /** Lets the programs go. */
  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#programs.map((program) => this.#crew.release(program)));
  }

  async #open(role: Role): Promise<ProgramProcess> {
    const program = this.#crew.member(role);
    this.#programs.push(program);
    await program.ask("open", { connection: this.servers.connection }, OPEN_MS_MAX);
    await resetPeaks([program.pid]);
    return program;
  }

  /** Waits until workers have ended `count` tasks since they began, or the time is over. */
  async finished(workers: readonly ProgramProcess[], count: number, forMs: number): Promise<void> {
    const enough = () => endedBy(workers).finished >= count;
    await new Promise<void>((resolve) => {
      const done = () => {
        clearTimeout(timer);
        for (const end of ends) end();
        resolve();
      };
      const timer = setTimeout(done, forMs);
      const ends = workers.map((worker) =>
        worker.watch(() => {
          if (enough()) done();
        }),
      );
      if (enough()) done();
    });
  }

  /** Tasks and costs up to the same moment: between two reports, the count of tasks is behind. */
  async #atNextReport(workers: readonly ProgramProcess[], count: number): Promise<Ended & Usage> {
    await this.finished(workers, Math.min(count, endedBy(workers).finished + 1), REPORT_MS_MAX);
    return { ...endedBy(workers), ...(await this.#usage(workers)) };
  }

  async #usage(programs: readonly ProgramProcess[]): Promise<Usage> {
    return {
      client: cpuSecondsOf(programs.map(({ pid }) => pid)),
      server: cpuSecondsOf(this.servers.pids),
      written: await diskWrittenBytes(tmpdir()),
    };
  }

  async #peaks(programs: readonly ProgramProcess[]): Promise<Figures> {
    const { pids } = this.servers;
    const [client, server] = await Promise.all([
      peakBytes(programs.map(({ pid }) => pid)),
      peakBytes(pids),
    ]);
    await resetPeaks(pids);
    return { clientPeak: client / MIB, ...(pids.length > 0 && { serverPeak: server / MIB }) };
  }
}

/** What workers have ended since they began. */
export function endedBy(workers: readonly ProgramProcess[]): Ended {
  return {
    finished: workers.reduce((sum, { ended }) => sum + ended.finished, 0),
    at: Math.max(...workers.map(({ ended }) => ended.at)),
  };
}

/** CPU seconds of the programs and of their servers, and bytes written to the disk, so far. */
interface Usage {
  readonly client: number;
  readonly server: number;
  readonly written: number | undefined;
}

function costsOf(before: Usage, after: Usage, tasks: number): Figures {
  const count = Math.max(1, tasks);
  const [client, server] = [after.client - before.client, after.server - before.server];
  return {
    cpu: ((client + server) * 1e6) / count,
    ...(server > 0 && { serverCpu: (server * 1e6) / count }),
    ...(before.written !== undefined &&
      after.written !== undefined && { written: (after.written - before.written) / count }),
  };
}
