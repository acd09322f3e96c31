/**
 * A health check for schedules and limits that are declared in code. Each live worker or Beat (a
 * "declarer") publishes what its code declares, but the store holds only one version of each
 * schedule or limit. The check warns if a declarer's version is not the stored one, and says what
 * keeps it from being stored (a `Difference`; see `broker/declarations/rule.ts`).
 */

import { mapConcurrent } from "../base/async/map-concurrent.ts";
import { differenceText } from "../broker/declarations/difference-text.ts";
import { processOf, readDeclarers } from "../broker/declarations/live-declarers.ts";
import {
  type Declarer,
  type Difference,
  isStored,
  reasonNotToRestore,
} from "../broker/declarations/rule.ts";
import { isSetByHand } from "../broker/limits/declare-limits.ts";
import { readLimit } from "../broker/limits/limit-settings.ts";
import type { AdvisedStep } from "../broker/why/advised-step.ts";
import { OPERATING_STEPS } from "../broker/why/operating-steps.ts";
import { readDeclared } from "../schedule/declare-schedules.ts";
import type { Store } from "../store/store.ts";
import { numberText } from "../task/define/limit-options.ts";
import { familyOfKey } from "../task/keys/families.ts";
import { nameOfKey } from "../task/keys/keyspace.ts";
import { ALL_QUEUES } from "../task/keys/names.ts";
import { type LiveWorker, readWorkers } from "../task/read/live-workers.ts";
import type { DeclaredHistory } from "../task/records/declarations.ts";
import { type Finding, firstFindings, INTERNAL, ok, warning } from "./finding.ts";

const RECORDS_MAX = 1_000;
/** The differences that a rolling deploy causes for a while. Their alerts are delayed. */
const NORMAL_DURING_DEPLOY: readonly Difference["is"][] = [
  "disagreement",
  "overtaken", // A newer definition has arrived, which no worker runs yet.
  "next-check", // The declarer is about to store it.
];
const DEPLOY_GRACE_MS = 10 * 60_000;

/** One record, with the processes that declare it. */
interface DeclaredRecord {
  readonly store: Store;
  readonly name: string;
  readonly declarers: readonly Declarer[];
  /** Read only once a definition differs. */
  readonly workers: () => Promise<readonly LiveWorker[]>;
}

/** Whether a process agrees with the store. `undefined`: it does not declare the record. */
type Agrees = (declarer: Declarer | undefined) => boolean;

/** At most one finding for each of the first 1,000 declared schedules and limits. */
export async function checkDefinitions(store: Store): Promise<Finding[]> {
  const live = await readDeclarers(store);
  // The family `definition` has the task types, which are not checked.
  const declared = [...live].filter(([key]) => familyOfKey(key) !== "definition");
  if (declared.length === 0) return [];
  let read: Promise<LiveWorker[]> | undefined;
  const workers = () => {
    read ??= readWorkers(store);
    return read;
  };
  const found = await mapConcurrent(declared.slice(0, RECORDS_MAX), async ([key, declarers]) => {
    const record = { store, name: nameOfKey(key), declarers, workers };
    if (familyOfKey(key) === "schedule") return checkSchedule(record);
    return familyOfKey(key) === "limit" ? checkLimit(record) : [];
  });
  const findings = found.flat();
  const problems = findings.filter(({ level }) => level !== "ok");
  const notes = findings.filter(({ level }) => level === "ok");
  return [...firstFindings(problems, "definition"), ...notes];
}

async function checkSchedule(record: DeclaredRecord): Promise<Finding[]> {
  const { store, name } = record;
  const { declared, byOperator: operatorChange } = await readDeclared(store, name);
  if (declared) return compareWithStored(`schedule ${name}`, declared, record);
  if (!operatorChange) return [];
  // An operator has removed the schedule or created it by hand, so all that declare it disagree.
  const declaresNothing: Agrees = (declarer) => declarer === undefined;
  return judgeDeclarers(`schedule ${name}`, record, declaresNothing, () => operatorChange);
}

async function checkLimit(record: DeclaredRecord): Promise<Finding[]> {
  const { store, name } = record;
  const { settings } = await readLimit(store, name);
  // Without a record, tasks use the number in their code.
  if (!settings?.declared) return [];
  const found = await compareWithStored(`limit ${name}`, settings.declared, record);
  if (found.length > 0 || !isSetByHand(settings)) return found;
  return [ok("definitions", `limit ${name} was set by hand to ${numberText(settings)}`)];
}

function compareWithStored(what: string, stored: DeclaredHistory, record: DeclaredRecord) {
  const agrees: Agrees = (declarer) => declarer !== undefined && isStored(declarer, stored);
  const obstacleOf = (declarer: Declarer): Difference =>
    reasonNotToRestore(declarer, stored, record.declarers) ?? { is: "next-check" };
  return judgeDeclarers(what, record, agrees, obstacleOf);
}

/**
 * Warns of a process that disagrees with the store. It is only a note if that process is another
 * release with its own queues, which runs beside a release that agrees.
 */
async function judgeDeclarers(
  what: string,
  { declarers, workers }: DeclaredRecord,
  agrees: Agrees,
  obstacleOf: (declarer: Declarer) => Difference,
): Promise<Finding[]> {
  const differing = declarers.filter((each) => !agrees(each));
  const [first] = differing;
  if (!first) return [];
  const live = await workers();
  const byProcess = new Map(declarers.map((each) => [each.process, each]));
  const agreeing = live.filter((worker) => agrees(byProcess.get(processOf(worker))));
  const excused = live.filter((worker) => agreeing.some((other) => runsBeside(worker, other)));
  const excusedProcesses = new Set(excused.map(processOf));
  const conflicting = differing.find(({ process }) => !excusedProcesses.has(process));
  if (conflicting) {
    const obstacle = obstacleOf(conflicting);
    const isNewerRunning = obstacle.is === "lower-version" && differing.length < declarers.length;
    const mayBeDeploy = isNewerRunning || NORMAL_DURING_DEPLOY.includes(obstacle.is);
    const finding = findingOf(what, conflicting, obstacle);
    return [mayBeDeploy ? { ...finding, [INTERNAL]: { graceMs: DEPLOY_GRACE_MS } } : finding];
  }
  const note = `${what} is not stored as ${first.process} declares it, whose release has its own queues`;
  return [ok("definitions", note)];
}

/** Whether two workers run the same task types in different releases, and share no queue. */
function runsBeside(one: LiveWorker, other: LiveWorker): boolean {
  if (!one.release || !other.release || one.release === other.release) return false;
  const queues = [...one.queues, ...other.queues];
  if (queues.includes(ALL_QUEUES) || new Set(queues).size < queues.length) return false;
  return one.kinds.some((kind) => other.kinds.includes(kind));
}

function findingOf(what: string, { process }: Declarer, obstacle: Difference): Finding {
  const { reason, remedy } = differenceText(obstacle);
  const headline = `${what} is not stored as ${process} declares it`;
  const step = stepFor(obstacle);
  // Without a step, the remedy only states what happens next.
  const statement = { headline, cause: capitalized(reason) };
  const finding = step
    ? warning("definition-differs", statement, step)
    : warning("definition-differs", { ...statement, details: [capitalized(remedy)] }, {});
  return { ...finding, key: `definition of ${what}` };
}

function stepFor(obstacle: Difference): AdvisedStep | undefined {
  switch (obstacle.is) {
    case "lower-version":
      return OPERATING_STEPS.startStoredVersion(obstacle.storedVersion);
    case "disagreement":
    case "overtaken":
      return OPERATING_STEPS.finishDeploy();
    case "removed":
      return OPERATING_STEPS.removeFromCode();
    case "created-by-hand":
      return OPERATING_STEPS.renameSchedule();
    case "next-check":
    case "earlier":
    case "set-by-hand":
      return undefined;
  }
}

function capitalized(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}
