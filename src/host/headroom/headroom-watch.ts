/**
 * Monitors whether this host has spare capacity (*headroom*) for idle tasks, which are tasks that
 * may run only while the machine has nothing better to do. Workers and agents each run one watch.
 * An *obstacle* is a reason why there is no headroom, such as high CPU usage.
 *
 * Once a second it gets a sample from the process's sampler (`host-sampler.ts`), and calls the
 * user's probe; `headroom.ts` evaluates both. The host counts as busy until the first sample. A
 * probe that throws or takes over a second counts as false, and is not called again while it is
 * pending. Only the first failure in a row is published.
 *
 * The cool-down after a busy period has jitter, so that processes on one host do not start and stop
 * idle work in lockstep.
 *
 * This module writes nothing to the store. A blocked event loop delays the next sample, which then
 * reports the delay.
 */

import type { Runtime } from "../../base/async/loop.ts";
import { InvalidOptionsError, messageOf } from "../../base/errors.ts";
import { publish } from "../../base/events/events.ts";
import { shown } from "../../base/values/options.ts";
import type { HeadroomRecord } from "../../task/records/process-records.ts";
import { type HostSample, openHostMeter } from "../meter/host-meter.ts";
import { type OpenMeter, sampleHost } from "../meter/host-sampler.ts";
import {
  type HeadroomState,
  judgeHeadroom,
  lowerLimits,
  nextHeadroom,
  type Obstacle,
  obstaclesOf,
  type ProbeAnswer,
} from "./headroom.ts";
import type { ResolvedIdleOptions } from "./idle-options.ts";
import type { IdleWork } from "./idle-work.ts";

/** The cool-down: how long a busy host must stay calm, plus a random part of the spread below. */
const CALM_MS_MIN = 5_000;
const CALM_MS_SPREAD = 4_000;
const FAILURE_LENGTH_MAX = 200;

/** Options of a {@link HeadroomWatch}. */
export interface HeadroomWatchOptions {
  readonly runtime: Runtime;
  /** The conditions for idle tasks; `undefined`: only measure the host. */
  readonly limits: ResolvedIdleOptions | undefined;
  /** The idle work of this process. */
  readonly work: IdleWork;
  /** Called after each sample. */
  sampled(): void;
  /** Opens the meter; by default that of the real host. */
  readonly openMeter?: OpenMeter | undefined;
}

/** Samples the host once a second while {@link HeadroomWatch.run} is running. */
export class HeadroomWatch {
  readonly #options: HeadroomWatchOptions;
  #state: HeadroomState | undefined;
  #sample: HostSample | undefined;
  #sampledAt = 0;
  #isProbePending = false;
  /** A description of each obstacle when it was last seen. */
  readonly #obstacleTexts = new Map<Obstacle, string>();
  #probeFailure: string | undefined;

  constructor(options: HeadroomWatchOptions) {
    this.#options = options;
  }

  /** Whether there is headroom for idle tasks now. */
  get idle(): boolean {
    return this.#state?.idle === true;
  }

  /** What currently keeps idle tasks from running. */
  get obstacles(): readonly Obstacle[] {
    return this.#state ? obstaclesOf(this.#state) : [];
  }

  get sample(): HostSample | undefined {
    return this.#sample;
  }

  /** The state as it is published; `undefined` without limits, or until something is known. */
  get record(): HeadroomRecord | undefined {
    const sample = this.#sample;
    if (!sample || !this.#state) return undefined;
    return {
      idle: this.idle,
      why: this.obstacles.map((obstacle) => this.#obstacleTexts.get(obstacle) ?? obstacle),
      cpu: rounded(sample.cpuOthers),
      memoryFree: rounded(sample.memoryFree),
      ...(sample.diskWait !== undefined && { diskWait: rounded(sample.diskWait) }),
      eventLoopDelayMs: Math.round(sample.eventLoopDelayMs),
      at: this.#sampledAt,
    };
  }

  /** Samples until `signal` aborts. */
  async run(signal: AbortSignal): Promise<void> {
    const { runtime, work, openMeter = openHostMeter } = this.#options;
    let answer = this.#startProbe();
    const sampled = (sample: HostSample, isEarly: boolean) => {
      // The probe has a whole second, even if the sampler was running before this watch.
      if (isEarly && this.#isProbePending) return;
      this.#takeSample(sample, answer());
      if (!signal.aborted) answer = this.#startProbe();
    };
    try {
      const listener = { exceptsOwn: () => work.ranSinceAsked(), sampled };
      await sampleHost(runtime.clock, openMeter, listener, signal);
    } finally {
      this.#state = undefined;
    }
  }

  #takeSample(sample: HostSample, probe: ProbeAnswer): void {
    const { runtime, limits } = this.#options;
    this.#sample = sample;
    this.#sampledAt = runtime.clock.now();
    if (limits) {
      const calmMs = CALM_MS_MIN + CALM_MS_SPREAD * runtime.random.next();
      const judgement = judgeHeadroom(sample, limits, probe);
      for (const obstacle of judgement.high) {
        this.#obstacleTexts.set(obstacle, this.#describe(obstacle, sample, limits));
      }
      this.#state = nextHeadroom(this.#state, judgement, runtime.clock.monotonic(), calmMs);
    }
    this.#options.sampled();
  }

  /** Starts the probe. Returns a function that gives its result, or "failed" if still pending. */
  #startProbe(): () => ProbeAnswer {
    const probe = this.#options.limits?.probe;
    if (!probe) return () => undefined;
    if (this.#isProbePending) return () => "failed";
    let answer: ProbeAnswer;
    this.#isProbePending = true;
    this.#answerOf(probe)
      .then((given) => {
        answer = given;
      })
      .finally(() => {
        this.#isProbePending = false;
      });
    return () => {
      if (answer === undefined)
        this.#noteProbeFailure(new Error("idle.probe did not return within 1 second."));
      return answer ?? "failed";
    };
  }

  async #answerOf(probe: () => boolean | Promise<boolean>): Promise<ProbeAnswer> {
    try {
      const given: unknown = await probe();
      if (typeof given !== "boolean") {
        throw new InvalidOptionsError(`idle.probe must return true or false; got ${shown(given)}.`);
      }
      this.#probeFailure = undefined;
      return given ? "yes" : "no";
    } catch (error) {
      this.#noteProbeFailure(error);
      return "failed";
    }
  }

  #noteProbeFailure(error: unknown): void {
    if (this.#probeFailure === undefined)
      publish("etask:loop:failed", { loop: "idle probe", error });
    const message = messageOf(error);
    this.#probeFailure = message.slice(0, FAILURE_LENGTH_MAX);
  }

  #describe(obstacle: Obstacle, sample: HostSample, limits: ResolvedIdleOptions): string {
    const lower = lowerLimits(limits);
    const wait = [sample.diskWait ?? 0, lower.diskWait].map(percent);
    const late = [sample.eventLoopDelayMs, lower.eventLoopDelayMs].map(Math.round);
    switch (obstacle) {
      case "cpu":
        return (
          `other processes use ${percent(sample.cpuOthers)} of the CPU (limit ` +
          `${percent(lower.cpu)})`
        );
      case "memory":
        return `${percent(sample.memoryFree)} of memory free (limit ${percent(lower.memoryFree)})`;
      case "disks":
        return `other processes wait for disk I/O ${wait[0]} of the time (limit ${wait[1]})`;
      case "event-loop":
        return `event loop delay is ${late[0]} ms (limit ${late[1]} ms)`;
      case "probe":
        return "the probe returned false";
      case "probe-failed":
        return `the probe failed: ${this.#probeFailure ?? "it did not answer"}`;
    }
  }
}

function percent(share: number): string {
  return `${Math.round(share * 100)} %`;
}

function rounded(share: number): number {
  return Math.round(share * 1_000) / 1_000;
}
