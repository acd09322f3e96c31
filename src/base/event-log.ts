/**
 * Turns the events of this process into log messages.
 *
 * A logger gets the events of all apps in the process, and each one only once, however many apps it
 * was given to. Events hold no inputs and no results, so neither does the log; errors of handlers
 * are logged as they were thrown.
 */
import { channel } from "node:diagnostics_channel";
import { ageText } from "./duration.ts";
import { isEtaskError } from "./errors.ts";
import type { Events, Failure } from "./events.ts";
import { firstFew } from "./first-few.ts";
import { Outage } from "./outage.ts";
import { printable } from "./printable.ts";

/** Severity of a message, lowest first. */
export type LogLevel = "debug" | "info" | "warn" | "error";

/** The details of a message, by name; `event` is the name of the event behind it. */
export type LogFacts = Readonly<Record<string, unknown>>;

/**
 * Receives messages with their details. `console` is one, and so are the loggers of Winston and
 * Nest; for Pino write `{ warn: (text, facts) => log.warn(facts, text), … }`. Levels without a
 * method are skipped at no cost. `log` gets what is for `info` if there is no such method.
 */
export type Logger = {
  readonly [Level in LogLevel | "log"]?: (message: string, facts: LogFacts) => void;
};

type Said = readonly [LogLevel, string];

const FINISHED: Readonly<Record<string, Said>> = {
  failed: ["error", "task failed"],
  retry: ["warn", "attempt failed, the task will be retried"],
};

const SAID: {
  readonly [Name in keyof Events]: Said | ((event: Events[Name]) => Said) | undefined;
} = {
  // Most releases have some, and none harms a task: `etask doctor` tells what to do about them.
  "etask:store:hazard": ["info", "the store's server has a known issue"],
  "etask:store:away": ["warn", "the store is unavailable; work resumes when it is back"],
  "etask:store:back": ["warn", "the store is available again"],
  "etask:store:reconnecting": ({ alone }) => [
    // If no server answers at all, "away" has reported it already.
    alone ? "debug" : "warn",
    "connecting to another store server",
  ],
  "etask:store:resolving": ["warn", "no response to a write, sending it again"],
  "etask:record:malformed": ["warn", "found a corrupt or foreign record"],
  "etask:watch:relisted": ["info", "watch history was lost, listed the keys again"],
  "etask:worker:started": ["info", "worker started"],
  "etask:worker:no-init": [
    "warn",
    "the worker is PID 1, so orphaned child processes become zombies; start the container " +
      "with an init process: docker run --init",
  ],
  "etask:worker:lease-lost": ["error", "the worker lost its lease, registering again"],
  "etask:worker:refused": ["error", "the worker stopped because its store is no longer usable"],
  "etask:worker:queue-left": ({ queue, queues }) => [
    "warn",
    `this worker knows tasks of queue "${queue}", but no worker serves that queue; add it: ` +
      `--queue ${queues.join(" ")}, or createWorker({ queues: ${JSON.stringify(queues)} })`,
  ],
  // Whoever pressed Ctrl-C looks at the terminal and wants to know what keeps the process.
  "etask:worker:stopping": ({ signal, running }) => [
    signal === "SIGINT" && running > 0 ? "warn" : "info",
    "stopping; send the signal again to exit immediately",
  ],
  "etask:worker:stopped": ["info", "worker stopped"],
  // Changes often on a busy host, and matters to nobody without idle tasks.
  "etask:worker:room": ["debug", "capacity for idle tasks changed"],
  "etask:worker:resized": ["info", "the number of slots changed"],
  "etask:task:enqueued": ["debug", "task enqueued"],
  // Too frequent for a log; these events are for metrics.
  "etask:store:called": undefined,
  "etask:task:taken": ["debug", "task taken"],
  "etask:task:finished": ({ state }) => FINISHED[state] ?? ["info", "attempt finished"],
  "etask:task:unattended": ({ why }) => ["warn", `no worker has started the task yet: ${why}`],
  "etask:task:stray": ({ tasks }) => {
    const named = tasks.map(({ id, name }) => `${id} (${name})`);
    const source = named.length === 1 ? "task" : "one of the tasks";
    const where = `${source} ${firstFew(named, 10)}, or from code shared with other tasks`;
    return ["error", `an unhandled error came from ${where}; is an await missing?`];
  },
  "etask:task:stale": ["warn", "rejected a write from an attempt that no longer holds its task"],
  "etask:task:rescued": ["warn", "recovered a task from a lost worker"],
  // Another worker may know it; "unattended" reports tasks that none knows.
  "etask:task:kind-unknown": ["debug", "a waiting task has a type that this worker does not know"],
  "etask:task:several-apps": [
    "warn",
    "the task is registered in open apps with different stores, and delay() uses the app " +
      "opened last; call app.tasks.enqueue(name, input) to choose the app",
  ],
  // Where modules are loaded again after each change, this is what people want.
  "etask:task:defined-again": [
    process.env.NODE_ENV === "development" ? "info" : "warn",
    "a task was defined twice in this process, and the open app uses the new definition; " +
      "load its module only once, or rename one of the two",
  ],
  "etask:task:never-retried": [
    "warn",
    "a task has a retry policy without attempts, so it is never retried: set retry.attempts",
  ],
  "etask:beat:elected": ["info", "this process is now the Beat leader"],
  "etask:beat:finding": ({ severity, finding, resolved }) =>
    resolved
      ? ["info", `resolved: ${finding}`]
      : [severity === "error" ? "error" : "warn", finding],
  "etask:beat:resigned": ["info", "this process is no longer the Beat leader"],
  "etask:beat:clock-ahead": ({ aheadMs }) => [
    "error",
    `this host's clock seems to be ahead by ${ageText(aheadMs)}, so its Beat will not lead ` +
      "for a minute; synchronize the clock with NTP",
  ],
  "etask:beat:compacted": ["debug", "old history was compacted"],
  "etask:beat:compaction-denied": ({ overdue }) =>
    overdue
      ? [
          "warn",
          "the store is not being compacted and will fill up: enable etcd's auto-compaction, or " +
            "give the Beat a user with the root role",
        ]
      : [
          "info",
          "the user in the store URL is not allowed to compact, so etcd needs auto-compaction " +
            "(--auto-compaction-retention=5m)",
        ],
  "etask:store:space": [
    "warn",
    "the store started or stopped accepting new tasks because its free space changed",
  ],
  "etask:queue:changed": ["info", "a queue's settings changed"],
  "etask:task:zombie": ["warn", "a handler is still running after its attempt ended"],
  "etask:task:woken-late": [
    "warn",
    "a task was woken late: what it was waiting for had already happened",
  ],
  "etask:task:step-passed-by": ({ step, instead }) => [
    "warn",
    `the finished step ${step} is no longer requested, and ${instead} took its place: a ` +
      "renamed step runs twice, so restore its old name",
  ],
  "etask:task:step-retry": ["warn", "a step failed and will be retried"],
  "etask:task:undo": ({ step, result }) =>
    result === "undone"
      ? ["info", `the step ${step} was undone`]
      : [
          "warn",
          `the step ${step} was stopped without a result and is not undone: check it manually`,
        ],
  "etask:task:undo-failed": ({ id, step }) => [
    "error",
    `the step ${step} could not be undone; fix the cause, then run: etask tasks retry ${id}`,
  ],
  "etask:task:loser-continues": [
    "warn",
    "a losing branch of ctx.race([…]) continues until the handler ends; to stop it, name " +
      "the branches: ctx.race({ one: () => …, other: () => … })",
  ],
  "etask:task:overdue": ["warn", "a task was ended because it missed a deadline"],
  "etask:runner:started": ["debug", "a runner for isolated tasks started"],
  "etask:runner:ended": ["debug", "a runner for isolated tasks exited"],
  "etask:schedule:ticked": ["debug", "a schedule enqueued a task"],
  "etask:schedule:skipped": ["info", "a schedule skipped a run"],
  "etask:limit:superseded": ({ limit, kind, declared, kindInForce }) => [
    "warn",
    `a limit's value in the code is overridden by a later change; to restore it: ${
      kind === kindInForce
        ? `etask limits set ${limit} --${kind} ${declared}`
        : `etask limits remove ${limit}, then restart`
    }`,
  ],
  "etask:limit:kind-changed": [
    "warn",
    "a limit changed its type; if this deploy did not change it, two apps share the " +
      `limit's name: rename one with "across"`,
  ],
  "etask:schedule:dropped": ({ schedule }) => [
    "warn",
    "a schedule was removed from the code but is still running; if it was renamed or is " +
      `obsolete, run: etask schedules remove ${schedule}`,
  ],
  "etask:schedule:not-stored": ({ retrying }) => [
    "error",
    `the app could not be opened to store its schedules; ${
      retrying ? "retrying until it opens" : "fix the error and restart the program"
    }`,
  ],
  "etask:schedule:superseded": [
    "warn",
    "a declared schedule was ignored because a higher version is stored; to apply it, " +
      "raise its version",
  ],
  "etask:schedule:zone-unclear": [
    "warn",
    "a schedule's time zone is ambiguous: use its full IANA name",
  ],
  "etask:agent:registered": ["info", "agent registered"],
  "etask:agent:lease-lost": ["warn", "the agent lost its lease, registering again"],
  "etask:agent:replaced": ["error", "another agent took over this agent's name and its tasks"],
  "etask:agent:stopped": ["info", "agent stopped"],
  "etask:dashboard:acted": ({ user = "somebody", action, count }) => [
    "info",
    `${user} ran "${action}" on ${count} from the dashboard`,
  ],
  "etask:loop:failed": ["error", "a background loop failed and will continue"],
};

const PLACES_MAX = 4;
const NOT_THE_USERS = /node:internal|[\\/]node_modules[\\/]etask[\\/]/;

/** Logs warnings and errors to stderr as plain text. */
export const consoleLogger: Logger = {
  warn: (message, facts) => console.warn(`etask: ${logText(message, facts)}`),
  error: (message, facts) => console.error(`etask: ${logText(message, facts)}`),
};

const logged = new Map<Logger, { users: number; readonly end: () => void }>();

/** Logs every event to `logger` until the returned function is called. */
export function logEvents(logger: Logger): () => void {
  const log = logged.get(logger) ?? { users: 0, end: subscribe(logger) };
  log.users += 1;
  logged.set(logger, log);
  let over = false;
  return () => {
    if (over) return;
    over = true;
    log.users -= 1;
    if (log.users > 0) return;
    log.end();
    logged.delete(logger);
  };
}

function subscribe(logger: Logger): () => void {
  const methodFor = (level: LogLevel) => (level === "info" && !logger.info ? "log" : level);
  const outage = new Outage();
  // Counted apart, so that an outage does not hide that the store refuses us for good.
  const refusal = new Outage();
  const ends = (Object.keys(SAID) as (keyof Events)[]).map((name) => {
    const said = SAID[name] as Said | ((event: unknown) => Said) | undefined;
    if (!said) return () => {};
    if (typeof said !== "function" && !logger[methodFor(said[0])]) return () => {};
    const onEvent = (event: unknown) => {
      const [level, message] = typeof said === "function" ? said(event) : said;
      const say = () => logger[methodFor(level)]?.(message, factsOf(name, event));
      if (name === "etask:store:away" || name === "etask:store:back") {
        outage.said(name === "etask:store:away");
      }
      const code = name === "etask:loop:failed" ? codeOf(event) : undefined;
      if (code === "STORE_UNAVAILABLE") outage.failed(say);
      else if (code === "STORE_REFUSED") refusal.failed(say);
      else say();
    };
    channel(name).subscribe(onEvent);
    return () => channel(name).unsubscribe(onEvent);
  });
  return () => {
    for (const end of ends) end();
  };
}

function codeOf(event: unknown): string | undefined {
  const { error } = event as Events["etask:loop:failed"];
  return isEtaskError(error) ? error.code : undefined;
}

/** Turns errors into text; their code and stack become details of their own. */
function factsOf(event: keyof Events, given: unknown): LogFacts {
  const { error, failure, ...facts } = given as {
    readonly error?: unknown;
    readonly failure?: Failure;
  };
  return {
    event,
    ...facts,
    ...(error === undefined ? undefined : errorFacts(error)),
    ...(failure === undefined ? undefined : failureFacts(failure)),
  };
}

function errorFacts(error: unknown): LogFacts {
  const code = isEtaskError(error) ? { code: error.code } : undefined;
  return { ...code, error: error instanceof Error ? error.message : String(error) };
}

function failureFacts({ code, ...failure }: Failure): LogFacts {
  const places = placesIn(failure);
  return {
    ...(code === undefined ? undefined : { code }),
    error: headOf(failure),
    ...(places.length === 0 ? undefined : { stack: places.join("\n") }),
  };
}

function headOf({ name, message }: Failure): string {
  return `${name}: ${message}`;
}

/** The first stack lines in the user's code, followed by those of causes and nested errors. */
function placesIn({ stack = "", cause, errors = [] }: Failure): readonly string[] {
  const places = stack.split("\n").filter((line) => /^\s+at /.test(line));
  const own = places.filter((line) => !NOT_THE_USERS.test(line));
  const caused = cause === undefined ? [] : [`caused by ${headOf(cause)}`, ...placesIn(cause)];
  const parts = errors.flatMap((each) => [`inner error: ${headOf(each)}`, ...placesIn(each)]);
  return [...own.slice(0, PLACES_MAX).map((line) => line.trim()), ...parts, ...caused];
}

/**
 * A message with its details on one line for people, and below it the stack of an error. `faint`
 * styles the less important parts.
 */
export function logText(
  message: string,
  facts: LogFacts,
  faint: (text: string) => string = (text) => text,
): string {
  const { event: _name, stack, ...rest } = withoutSaid(message, facts);
  const pairs = Object.entries(rest).map(([name, value]) => `${name}=${shownFact(value)}`);
  const places = typeof stack === "string" ? stack.split("\n") : [];
  const first = [printable(message), faint(pairs.join(" "))].filter(Boolean).join("  ");
  return [first, ...places.map((line) => faint(`    ${printable(line)}`))].join("\n");
}

/** Drops details that the message already contains. */
export function withoutSaid(message: string, facts: LogFacts): LogFacts {
  const isSaid = (value: unknown) =>
    typeof value === "string" && value.includes(" ") && message.includes(value);
  return Object.fromEntries(Object.entries(facts).filter(([, value]) => !isSaid(value)));
}

function shownFact(value: unknown): string {
  if (Array.isArray(value)) return value.map(shownFact).join(",");
  if (value !== null && typeof value === "object") return printable(JSON.stringify(value));
  const text = printable(String(value));
  return text.includes(" ") ? JSON.stringify(text) : text;
}
