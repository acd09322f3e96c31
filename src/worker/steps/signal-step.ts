import { copyJson } from "../../base/json.ts";
import { PART_OPS_MAX } from "../../store/limits.ts";
import { del, keyUnchanged } from "../../store/part.ts";
import { keyRange } from "../../store/range.ts";
import { getSince, requireSince } from "../../store/read-since.ts";
import type { Entry, RangePage, Revision } from "../../store/store.ts";
import { taskKey } from "../../task/keyspace.ts";
import { decodeMail, inOrder } from "../../task/mail.ts";
import { bellKey, mailRange } from "../../task/step-keys.ts";
import type { Remembered, StepRecord } from "../../task/step-record.ts";
import { readOr } from "../../task/task-reader.ts";
import type { Asked, StepWork, Wakes } from "./asked.ts";
import type { StepNature } from "./misuse.ts";
import type { SleepPlan } from "./sleep-plan.ts";
import type { StepDesk, StepFacts } from "./step-desk.ts";

/** Most unread signals read at once; more than a task waits for at once under one name. */
const MAIL_MAX = 100;

/** Waits for a signal: takes the oldest unread one, or ends without one after its timeout. */
export class SignalStep implements StepWork {
  readonly nature: StepNature;
  readonly takes = true;
  readonly #desk: StepDesk;
  readonly #asked: Asked;
  readonly #signal: string;
  #until: number | undefined;
  #since: number;
  #isNew = true;
  #bell: Revision = 0;
  #over = false;

  constructor(desk: StepDesk, asked: Asked, signal: string, until: number | undefined) {
    this.#desk = desk;
    this.#asked = asked;
    this.#signal = signal;
    this.nature = { kind: "signal", of: signal };
    this.#until = until;
    this.#since = desk.with.world.clock.now();
  }

  begin(remembered: Remembered | undefined): void {
    const { record, revision } = remembered ?? {};
    if (revision !== undefined && record?.done) {
      this.#asked.resolve(revision, copyJson(record.result));
    } else if (record && this.#isOurs(record)) {
      this.#until = record.until;
      this.#since = record.at;
      this.#isNew = false;
    }
  }

  get until(): number | undefined {
    return this.#until;
  }

  news(): readonly string[] {
    return [bellKey(this.#desk.host.attempt.id)];
  }

  #isOurs({ generation = 1 }: StepRecord): boolean {
    return generation === this.#desk.generation;
  }

  async look(): Promise<void> {
    const { host, with: world, claim, during } = this.#desk;
    const { id, fence } = host.attempt;
    // Read before the mail, because later signals change it.
    const bell = await world.store.range(keyRange(bellKey(id)), { limit: 1 });
    this.#bell = bell.entries[0]?.modRevision ?? 0;
    const { entries, revision } = await this.#unread(Math.max(fence, bell.revision));
    this.#asked.lookedAt = revision;
    if (this.#over) return;
    // A wait that has lost a race leaves signals to the next one.
    const unread = this.#asked.isWanted ? inOrder(entries).find(claim) : undefined;
    const late = this.#until !== undefined && this.#until <= world.world.clock.now();
    if (!unread && !late) return;
    this.#over = true;
    this.#isNew = false;
    during(() => this.#end(unread));
  }

  /**
   * Reads the signals sent to this task. An earlier task with the same id may have left unread
   * ones, which are deleted.
   */
  async #unread(since: Revision): Promise<RangePage> {
    const { host, with: world } = this.#desk;
    const { id, fence } = host.attempt;
    for (;;) {
      const range = mailRange(id, this.#signal);
      const page = await world.store.range(range, { limit: MAIL_MAX });
      requireSince(since, page.revision);
      if (page.entries.every(({ createRevision }) => createRevision > fence)) return page;
      const spec = await getSince(world.store, taskKey(id, "spec"), fence);
      const strays = page.entries.filter(
        ({ createRevision }) => createRevision < (spec?.createRevision ?? 0),
      );
      if (!spec || strays.length === 0) return page;
      const writes = strays.slice(0, PART_OPS_MAX).map(({ key }) => del(key));
      await world.store.commit([{ guards: [keyUnchanged(spec.key, spec.modRevision)], writes }]);
    }
  }

  async #end(mail: Entry | undefined): Promise<void> {
    const { name } = this.#asked;
    // A signal without a value must differ from a timeout.
    const { value = true } = (mail && readOr(mail, decodeMail)) ?? {};
    const result = mail && value;
    const done = {
      kind: "signal",
      since: this.#since,
      done: 1,
      ...(result !== undefined && { result }),
    } as const;
    const also = mail ? [del(mail.key)] : [];
    this.#asked.resolve(await this.#desk.remember(name, done, also), copyJson(result));
  }

  unnoted(): StepFacts | undefined {
    if (!this.#isNew) return undefined;
    this.#isNew = false;
    const until = this.#until === undefined ? {} : { until: this.#until };
    return { kind: "signal", generation: this.#desk.generation, ...until };
  }

  sleepOn(plan: SleepPlan, wakes: Wakes): void {
    const { name } = this.#asked;
    const record = this.unnoted();
    if (record) plan.remembers(this.#desk.recordWrite(name, record));
    if (wakes === "none") return;
    plan.onSignal(name, this.#signal);
    plan.ringsSince(this.#bell);
    if (this.#until !== undefined) plan.onTime(name, this.#until);
  }
}
