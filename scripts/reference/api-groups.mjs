// Sorts the exports of each module into the groups of the API reference. What users need comes
// first; errors and the store's internals come last.

import { ReflectionKind } from "typedoc";
import { Refusal } from "../setup.mjs";

/** The first groups of the module `etask`, each in reading order. */
const LEADING = {
  Essentials: `createApp defineTask App AppOptions TaskDefinition TaskOptions BaseTask TaskContext
    TaskHandle DelayOptions RetryOptions Worker WorkerOptions Duration`,
  Workflows: `TaskSteps StepOptions StepContext RunOptions MapOptions UndoOptions defineSignal
    Signal Callback defineStream TaskStream StreamWriter StreamReader again`,
  "More on tasks": `defineSchedule ScheduleOptions declareTask batched snooze retryAt LimitOptions
    UniqueOptions ThrottleOptions DebounceOptions Middleware Codec defineEvent TaskEvent
    EventCalls`,
  "Inspect and control": `Tasks TaskView TaskState TaskFilter Queues Limits Schedules Workers Agents
    Callbacks Findings Broker Backend Beat Events`,
};
/** They lead the errors: most programs need no other. */
const ERROR_BASICS = "isEtaskError ErrorCode EtaskError FinalError Applied";
/** Only for those who open, write or test a store themselves. */
const STORE_INTERNALS = `openStore Store Revision StoreUpkeep StoreUsage HistoryLostError
  LeaseLostError RecordMalformedError storeCases StoreCases StoreHarness RestartOptions
  createMemoryStorage openMemoryStore MemoryStorage MemoryStorageOptions OpenStoreOptions AllLimits
  Entry Part Guard Write PartResult KeyRange RangeOptions RangePage WatchOptions WatchBatch
  WatchEvent Lease LeaseId StoreCase ChangeListener`;

const FUNCTIONS = "Functions and classes";
const TYPES = "Other types";
const ERRORS = "Errors";
const INTERNALS = "Store internals";
const MENTIONED = "Not exported";
const APART = [ERRORS, INTERNALS, MENTIONED];
const ORDER = [...Object.keys(LEADING), FUNCTIONS, TYPES, ...APART];

const CALLABLE = [ReflectionKind.Function, ReflectionKind.Class];

const namesIn = (text) => text.split(/\s+/);
const LISTED = [...Object.values(LEADING), ERROR_BASICS, STORE_INTERNALS].flatMap(namesIn);

/**
 * Groups the exports of all modules.
 * Returns the exports that stand apart. `group(title, children)` makes a group.
 */
export function groupApi(project, group) {
  const exported = project.children.flatMap(({ children }) => children);
  const unknown = LISTED.filter((name) => !exported.some((each) => each.name === name));
  if (unknown.length > 0) {
    throw new Refusal(`Not exported: ${unknown.join(", ")}. Fix scripts/reference/api-groups.mjs.`);
  }
  for (const module of project.children) {
    const sorted = module.children.toSorted((a, b) => rankOf(a) - rankOf(b));
    const membersOf = (title) => sorted.filter((each) => titleOf(each) === title);
    module.groups = ORDER.map((title) => group(title, membersOf(title))).filter(hasMembers);
  }
  return new Set(exported.filter((each) => APART.includes(titleOf(each))));
}

function titleOf(reflection) {
  const { name } = reflection;
  const isIn = (names) => namesIn(names).includes(name);
  if (name === "mentioned types") return MENTIONED;
  if (isIn(STORE_INTERNALS)) return INTERNALS;
  if (name.endsWith("Error") && /^[A-Z]/.test(name)) return ERRORS;
  if (isIn(ERROR_BASICS)) return ERRORS;
  const leading = Object.keys(LEADING).find((title) => isIn(LEADING[title]));
  return leading ?? (reflection.kindOf(CALLABLE) ? FUNCTIONS : TYPES);
}

/** Listed names come in their order, then functions, then the rest. */
function rankOf({ name, signatures }) {
  if (LISTED.includes(name)) return LISTED.indexOf(name);
  return LISTED.length + (signatures ? 0 : 1);
}

function hasMembers({ children }) {
  return children.length > 0;
}
