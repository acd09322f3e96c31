/** The checks of operations and new runs. They need to know who has made each commit. */
import type { WatchBatch } from "../../src/store/store.ts";
import type { Network } from "../network/network.ts";
import type { Oracle } from "../oracle/oracle.ts";
import type { TaskStep } from "../oracle/task-step.ts";
import type { Run } from "../world/ledger.ts";
import { CallerCheck } from "./caller-check.ts";
import { ChangeCheck } from "./change-check.ts";
import type { Find } from "./check.ts";
import type { Diary } from "./diary.ts";
import { KeyCheck } from "./key-check.ts";
import { Lineage } from "./lineage.ts";
import { OldWorkCheck } from "./old-work-check.ts";
import { SurvivalCheck } from "./survival-check.ts";
import { tally } from "./tally.ts";

/** Runs those checks, and adds their findings to those of the oracle. */
export class RunsOracle {
  readonly #network: Network;
  readonly #diary: Diary;
  readonly #lineage: Lineage;
  readonly #callers: CallerCheck;
  readonly #changes: ChangeCheck;
  readonly #others: readonly Pick<KeyCheck, "step">[];

  constructor(oracle: Oracle, diary: Diary, network: Network) {
    const find: Find = (invariant, revision, subject, what) => {
      oracle.findings.push({ invariant, revision, subject, what });
    };
    const lineage = new Lineage(oracle.history);
    const keys = new KeyCheck(lineage, find);
    const old = new OldWorkCheck(lineage, find);
    const { recorder } = network;
    this.#network = network;
    this.#diary = diary;
    this.#lineage = lineage;
    this.#callers = new CallerCheck(lineage, diary, find);
    this.#changes = new ChangeCheck(lineage, diary, find);
    this.#others = [old, keys, new SurvivalCheck(lineage, find)];
    diary.onWork = (work) =>
      keys.worked(work, work.step && diary.keyOfStep(work.id, work.fence, work.step));
    diary.onWrong = (invariant, subject, what) => find(invariant, 0, subject, what);
    diary.onAnswer = (call, answer) =>
      this.#callers.answered(call, answer, () => recorder.wasDisturbed(recorder.now - answer.ms));
    const readsDiffer = () => network.faults.has("stale") || network.faults.has("restore");
    diary.awaitedBy = (id) => (readsDiffer() ? [] : old.awaitedBy(id));
    diary.newRunOf = (id) => lineage.newRuns.get(id);
    diary.runOf = (id, fence) => {
      const { born, fresh, generation } = lineage.at(id, fence) ?? {};
      return `${born}#${fresh}#${generation}`;
    };
  }

  /** The tasks whose removal has begun and is not finished. */
  get removing(): ReadonlySet<string> {
    return this.#lineage.removing;
  }

  /** Checks one revision, which the oracle has replayed already. */
  step(batch: WatchBatch, steps: readonly TaskStep[]): void {
    const changes = this.#lineage.step(batch, steps);
    this.#callers.step(changes, this.#network.writer);
    this.#changes.step(changes);
    for (const check of this.#others) check.step(changes);
    tally(changes, this.#lineage, this.#diary);
  }

  /** A handler starts. */
  started(run: Run): void {
    this.#changes.started(run);
  }
}
