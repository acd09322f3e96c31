import type { CancelTimer } from "../../base/clock.ts";
import type { Remembered } from "../../task/step-record.ts";
import type { Asked, StepWork, Wakes } from "./asked.ts";
import type { StepNature } from "./misuse.ts";
import type { SleepPlan } from "./sleep-plan.ts";
import type { StepDesk, StepFacts } from "./step-desk.ts";

/** A pause. Its end is set when the handler asks for it, and recorded when it has come. */
export class TimeStep implements StepWork {
  readonly nature: StepNature = { kind: "time" };
  readonly #desk: StepDesk;
  readonly #asked: Asked;
  #until: number;
  #since: number;
  #isNew = true;
  #cancel: CancelTimer | undefined;

  constructor(desk: StepDesk, asked: Asked, until: number) {
    this.#desk = desk;
    this.#asked = asked;
    this.#until = until;
    this.#since = desk.with.world.clock.now();
  }

  begin(remembered: Remembered | undefined): void {
    const { record, revision } = remembered ?? {};
    if (revision !== undefined && record?.done) {
      this.#asked.resolve(revision, undefined);
      return;
    }
    if (record) {
      this.#until = record.until ?? this.#until;
      this.#since = record.at;
      this.#isNew = false;
    }
    this.#arm();
  }

  /** Ends the pause in time, which may be while the attempt waits for something else. */
  #arm(): void {
    const { clock } = this.#desk.with.world;
    const leftMs = this.#until - clock.now();
    if (leftMs > 0) this.#cancel = clock.after(Math.min(leftMs, 86_400_000), () => this.#arm());
    else this.#desk.during(() => this.#come());
  }

  async #come(): Promise<void> {
    this.#isNew = false;
    const { name } = this.#asked;
    const done = { kind: "time", since: this.#since, done: 1, until: this.#until } as const;
    this.#asked.resolve(await this.#desk.remember(name, done), undefined);
  }

  unnoted(): StepFacts | undefined {
    if (!this.#isNew) return undefined;
    this.#isNew = false;
    return { kind: "time", until: this.#until };
  }

  sleepOn(plan: SleepPlan, wakes: Wakes): void {
    this.#cancel?.();
    const { name } = this.#asked;
    const record = this.unnoted();
    if (record) plan.remembers(this.#desk.recordWrite(name, record));
    if (wakes !== "none") plan.onTime(name, this.#until);
  }
}
