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
  retry: ["warn", "attempt failed, the task will be tried again"],
};

const SAID: {
  readonly [Name in keyof Events]: Said | ((event: Events[Name]) => Said) | undefined;
} = {
  // Most releases have some, and none harms a task: `etask doctor` tells what to do about them.
  "etask:store:hazard": ["info", "the store's server has a known hazard"],
  "etask:store:away": ["warn", "the store does not answer; work goes on when it does"],
  "etask:store:back": ["warn", "the store answers again"],
  "etask:store:reconnecting": ({ alone }) => [
    // If no server answers at all, "away" has reported it already.
    alone ? "debug" : "warn",
    "connecting to another server of the store",
  ],
  "etask:store:resolving": ["warn", "an answer was lost, sending the write again"],
  "etask:record:malformed": ["warn", "met a record that is damaged or not ours"],
  "etask:watch:relisted": ["info", "history was lost, listed again"],
  "etask:worker:started": ["info", "worker started"],
  "etask:worker:no-init": [
    "warn",
    "the worker is process 1, so what its programs leave behind stays as zombies; start the " +
      "container with an init process, as by docker run --init",
  ],
  "etask:worker:lease-lost": ["error", "the worker lost its lease, registering again"],
  "etask:worker:refused": ["error", "the worker ended, because its store cannot be used any more"],
  "etask:worker:queue-left": ({ queue, queues }) => [
    "warn",
    `no worker takes from the queue "${queue}", whose tasks this one knows; let it: ` +
      `--queue ${queues.join(" ")}, or createWorker({ queues: ${JSON.stringify(queues)} })`,
  ],
  // Whoever pressed Ctrl-C looks at the terminal and wants to know what keeps the process.
  "etask:worker:stopping": ({ signal, running }) => [
    signal === "SIGINT" && running > 0 ? "warn" : "info",
    "stopping; a second signal ends at once",
  ],
  "etask:worker:stopped": ["info", "worker stopped"],
  // Changes often on a busy host, and matters to nobody without idle tasks.
  "etask:worker:room": ["debug", "room for idle tasks changed"],
  "etask:worker:resized": ["info", "the number of slots changed"],
  "etask:task:enqueued": ["debug", "task enqueued"],
  // Too frequent for a log; these events are for metrics.
  "etask:store:called": undefined,
  "etask:task:taken": ["debug", "task taken"],
  "etask:task:finished": ({ state }) => FINISHED[state] ?? ["info", "attempt finished"],
  "etask:task:unattended": ({ why }) => ["warn", `nobody works on the task yet: ${why}`],
  "etask:task:stray": ({ tasks }) => {
    const named = tasks.map(({ id, name }) => `${id} (${name})`);
    const source = named.length === 1 ? "task" : "one of the tasks";
    const where = `${source} ${firstFew(named, 10)}, or from what it shares with others`;
    return ["error", `an error that nobody handles came from ${where}; is an await missing?`];
  },
  "etask:task:stale": ["warn", "a write of an attempt that lost its task was refused"],
  "etask:task:rescued": ["warn", "put back the task of a worker that vanished"],
  // Another worker may know it; "unattended" reports tasks that none knows.
  "etask:task:kind-unknown": ["debug", "a task of a kind that this worker does not know waits"],
  "etask:task:several-apps": [
    "warn",
    "the task is in open apps of different stores, and delay() goes to the app opened last; " +
      "app.enqueue(name, input) says which one is meant",
  ],
  // Where modules are loaded again after each change, this is what people want.
  "etask:task:defined-again": [
    process.env.NODE_ENV === "development" ? "info" : "warn",
    "a task was defined twice in this process, and the open app uses the new definition; load its " +
      "module once, or give one of the two another name",
  ],
  "etask:task:never-retried": [
    "warn",
    "a task has a retry policy without attempts, so it is never retried: set retry.attempts, too",
  ],
  "etask:beat:elected": ["info", "this process leads the Beat"],
  "etask:beat:resigned": ["info", "this process leads the Beat no longer"],
  "etask:beat:clock-ahead": ({ aheadMs }) => [
    "error",
    `the clock of this host seems to be ahead by ${ageText(aheadMs)}, so its Beat does not ` +
      "lead for a minute; let the host keep its time by NTP",
  ],
  "etask:beat:compacted": ["debug", "old history was compacted"],
  "etask:beat:compaction-denied": ({ overdue }) =>
    overdue
      ? [
          "warn",
          "nobody compacts the store, so it fills up: turn on etcd's own compaction, or give the " +
            "Beat a user with the role root",
        ]
      : [
          "info",
          "the user in the store URL may not compact, so etcd has to do it by itself " +
            "(--auto-compaction-retention=5m)",
        ],
  "etask:store:space": ["warn", "the store's space changed what is accepted"],
  "etask:queue:changed": ["info", "a queue's settings changed"],
  "etask:task:zombie": ["warn", "a handler goes on although its attempt is over"],
  "etask:task:woken-late": ["warn", "a task was still asleep although what it waits for had come"],
  "etask:task:step-passed-by": ({ step, instead }) => [
    "warn",
    `the finished step ${step} is no longer requested, and ${instead} is in its place: if it ` +
      "was renamed, it is done twice; give it back its name",
  ],
  "etask:task:step-retry": ["warn", "a step failed and will be tried again"],
  "etask:task:loser-continues": [
    "warn",
    "a loser of ctx.race([…]) continues until the handler ends; to stop it, name the branches: " +
      "ctx.race({ one: () => …, other: () => … })",
  ],
  "etask:task:overdue": ["warn", "a task was ended because its time was over"],
  "etask:runner:started": ["debug", "a runner of isolated tasks started"],
  "etask:runner:ended": ["debug", "a runner of isolated tasks ended"],
  "etask:schedule:ticked": ["debug", "a schedule made a task"],
  "etask:schedule:skipped": ["info", "a schedule's tick made no task"],
  "etask:limit:superseded": ({ limit, kind, declared, kindInForce }) => [
    "warn",
    `a limit's number in code was replaced before and stays so; to go back: ${
      kind === kindInForce
        ? `etask limits set ${limit} --${kind} ${declared}`
        : `etask limits remove ${limit}, and start again`
    }`,
  ],
  "etask:limit:kind-changed": [
    "warn",
    "a limit counts something else from now on; if that is not this deploy's doing, two apps use one " +
      'name: give one of them another by "across"',
  ],
  "etask:schedule:dropped": ({ schedule }) => [
    "warn",
    "a schedule goes on although the code no longer declares it; if it was renamed or removed there: " +
      `etask schedules remove ${schedule}`,
  ],
  "etask:schedule:not-stored": ({ retrying }) => [
    "error",
    `the app could not be opened to store its schedules; ${
      retrying ? "trying again until it can" : "fix the error, and start the program again"
    }`,
  ],
  "etask:schedule:superseded": [
    "warn",
    "a declared schedule was ignored, because a later one replaced it; to go back, raise its version",
  ],
  "etask:schedule:zone-unclear": ["warn", "a schedule's time zone is unclear: write its full name"],
  "etask:agent:registered": ["info", "agent registered"],
  "etask:agent:lease-lost": ["warn", "the agent lost its lease, registering again"],
  "etask:agent:replaced": ["error", "another agent has this one's name, and its tasks"],
  "etask:agent:stopped": ["info", "agent stopped"],
  "etask:dashboard:acted": ({ user = "somebody", action, count }) => [
    "info",
    `${user} did "${action}" to ${count} through the dashboard`,
  ],
  "etask:loop:failed": ["error", "a loop failed and goes on"],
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
  const parts = errors.flatMap((each) => [`one of them: ${headOf(each)}`, ...placesIn(each)]);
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
