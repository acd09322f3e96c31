/**
 * The time in which a handler waits for nothing but steps, as far as its worker can see.
 *
 * It may have a branch that waits for something else, such as a file or a timer. So the handler
 * stays awake for a while, without its slot: the branch continues, and so does the handler itself
 * when a step has ended. Once nothing has moved for {@link StepsWorld.patienceMs}, its task falls
 * asleep and the handler is left behind. If a branch then asks for another step after all, the task
 * is woken and called again with more patience (`run/left-behind.ts`).
 *
 * A handler does not stay awake while it keeps others waiting: see `run/patience.ts`.
 */
import type { StepsHost, StepsWorld } from "./step-desk.ts";

const SLACK_MS = 1_000;

/** The rest of one handler. */
export class HandlerRest {
  readonly #with: StepsWorld;
  readonly #host: StepsHost;
  readonly #ring: () => void;
  #end: (() => void) | undefined;
  #resuming: Promise<boolean> | undefined;
  #isTired = false;
  #isLate = false;
  #hasLooked = false;

  /** `ring` is called when the task should fall asleep earlier. */
  constructor(world: StepsWorld, host: StepsHost, ring: () => void) {
    this.#with = world;
    this.#host = host;
    this.#ring = ring;
  }

  /** Whether the handler waits without a slot. */
  get isOn(): boolean {
    return this.#end !== undefined;
  }

  /**
   * Whether its steps must be looked at before the task sleeps, because that is refused if their
   * states are not as they were read. They are once for each rest.
   */
  endsWithLook(): boolean {
    const looks = this.isOn && !this.#hasLooked;
    this.#hasLooked = true;
    return looks;
  }

  /** How long the handler may still stay awake if nothing has moved since `movedAt`. */
  leftMs(movedAt: number): number {
    const { awake, patienceMs, world } = this.#with;
    if (this.#isTired || awake.isEnding || this.#host.signal.aborted) return 0;
    return Math.max(0, movedAt + patienceMs - world.clock.monotonic());
  }

  /** Gives up the slot. */
  begin(): void {
    if (this.#end) return;
    this.#isTired = false;
    this.#hasLooked = false;
    const tire = () => {
      this.#isTired = true;
      this.#ring();
    };
    const leave = this.#with.awake.begin({ queue: this.#host.attempt.position.queue, tire });
    const end = () => {
      leave();
      this.#end = undefined;
    };
    this.#end = end;
    this.#host.rest();
  }

  /** Gets a slot again before code of the handler runs. Returns whether there was one in time. */
  async over(): Promise<boolean> {
    if (!this.#end) return true;
    // Several functions may begin at once.
    this.#resuming ??= this.#host.resume().finally(() => {
      this.#resuming = undefined;
    });
    const hasSlot = await this.#resuming;
    if (hasSlot) this.close();
    return hasSlot;
  }

  /**
   * A branch asks for a step after the task has fallen asleep. Nothing had moved since `movedAt`,
   * so the next call needs more patience than that.
   */
  leftBehind(movedAt: number): void {
    if (this.#isLate) return;
    this.#isLate = true;
    const { patienceMs, world } = this.#with;
    const silentMs = world.clock.monotonic() - movedAt;
    this.#host.leftBehind(2 * Math.max(silentMs, patienceMs) + SLACK_MS);
  }

  /** The attempt is over. */
  close(): void {
    this.#end?.();
  }
}
