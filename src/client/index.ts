/**
 * Everything that the dashboard's page can do, for scripts and other programs, in Node and in
 * browsers.
 *
 * ```ts
 * import { createClient } from "etask/client";
 *
 * const etask = createClient({ url: "http://127.0.0.1:4680/", token });
 * for await (const { waiting } of etask.follow("overview")) console.log(waiting);
 * ```
 */

import type { StreamReader } from "../task/define/stream.ts";
import type {
  Act,
  Acted,
  DashboardSession,
  ErrorList,
  ErrorSearch,
  HealthAnswer,
  HistoryAnswer,
  KindList,
  LimitAnswer,
  LimitList,
  LogAnswer,
  NodeAnswer,
  Refused,
  ScheduleAnswer,
  ScheduleList,
  StatSeries,
  TaskAnswer,
  TaskList,
  TaskQuery,
  TimeRange,
  WorkerList,
} from "./contract.ts";
import { type Connect, checkClientOptions, type FollowOptions, followEvents } from "./events.ts";
import {
  type FollowFromOptions,
  readerOfFrames,
  type StreamFrame,
  startingOver,
} from "./followed-stream.ts";
import { logCursorOf } from "./log-cursor.ts";
import type { NodeList, NodeQuery } from "./node-answer.ts";
import type { FailedCount, NameList, Overview, PurgeCount, QueueList } from "./overview-answer.ts";
import type { TreeAnswer, UndosAnswer } from "./tree-answer.ts";

export type { QueueLoad } from "../broker/queues/queue-view.ts";
export type { HeldTasks, LimitWaiter } from "../broker/why/reason.ts";
export type { AgentFacts } from "../kinds/rpc/list-agents.ts";
export type { TaskState } from "../task/records/state.ts";
export * from "./chat-transport.ts";
export type * from "./contract.ts";
export { RIGHTS } from "./contract.ts";
export type { FollowOptions } from "./events.ts";
export * from "./follow-task.ts";
export type * from "./node-answer.ts";
export type * from "./overview-answer.ts";
export type * from "./tree-answer.ts";
export type * from "./worker-answer.ts";

/** The available requests by name, with their parameters and answers. */
export interface DashboardAnswers {
  readonly session: readonly [query: object, answer: DashboardSession];
  readonly overview: readonly [query: AtQuery, answer: Overview];
  readonly tasks: readonly [query: TaskQuery, answer: TaskList];
  readonly task: readonly [query: AtQuery & { readonly id: string }, answer: TaskAnswer];
  readonly tree: readonly [query: AtQuery & { readonly id: string }, answer: TreeAnswer];
  readonly undos: readonly [query: { readonly id: string }, answer: UndosAnswer];
  readonly log: readonly [
    query: {
      readonly id: string;
      readonly after?: number | undefined;
      readonly afterAt?: string | undefined;
    },
    answer: LogAnswer,
  ];
  readonly streams: readonly [
    query: { readonly id: string },
    answer: { readonly names: readonly string[] },
  ];
  readonly history: readonly [query: AtQuery & { readonly id: string }, answer: HistoryAnswer];
  readonly step: readonly [
    query: AtQuery & { readonly id: string; readonly name: string; readonly endedAt: number },
    answer: { readonly value: unknown },
  ];
  readonly payload: readonly [
    query: AtQuery & { readonly id: string; readonly part: "input" | "result" },
    answer: { readonly value: unknown },
  ];
  readonly errors: readonly [
    query: AtQuery & ErrorSearch & { readonly sort?: "newest" | "size" | undefined },
    answer: ErrorList,
  ];
  readonly failed: readonly [query: AtQuery, answer: FailedCount];
  readonly queues: readonly [query: AtQuery, answer: QueueList];
  readonly purge: readonly [query: AtQuery & { readonly name: string }, answer: PurgeCount];
  readonly limits: readonly [query: AtQuery, answer: LimitList];
  readonly limit: readonly [
    query: AtQuery & { readonly name: string; readonly key?: string | undefined },
    answer: LimitAnswer,
  ];
  readonly schedules: readonly [query: AtQuery, answer: ScheduleList];
  readonly schedule: readonly [query: AtQuery & { readonly name: string }, answer: ScheduleAnswer];
  readonly workers: readonly [
    query: AtQuery & { readonly nodes?: boolean | undefined },
    answer: WorkerList,
  ];
  readonly nodes: readonly [query: AtQuery & NodeQuery, answer: NodeList];
  readonly node: readonly [query: AtQuery & { readonly name: string }, answer: NodeAnswer];
  readonly kinds: readonly [query: AtQuery & TimeRange, answer: KindList];
  readonly names: readonly [query: AtQuery, answer: NameList];
  readonly stats: readonly [
    query: AtQuery & {
      readonly minutes?: number | undefined;
      readonly queue?: string | undefined;
      readonly name?: string | undefined;
    },
    answer: StatSeries,
  ];
  readonly health: readonly [query: object, answer: HealthAnswer];
}

/** The moment to show: a time, how long ago, or a revision. Default: now. */
export interface AtQuery {
  readonly at?: string | number | undefined;
}

/** The address of the dashboard, and the credentials. */
export interface ClientOptions {
  /** The address of its page. Default in a browser: the current page. */
  readonly url?: string | undefined;
  /** Sent as `Authorization: Bearer …`. */
  readonly token?: string | undefined;
  /** Sent with each request. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
}

/** The dashboard refused a request. `code` is an error code of etask, `FORBIDDEN` or similar. */
export class DashboardError extends Error {
  readonly code: string;
  readonly status: number;
  /** The whole answer, which says for a failed write whether it may have been applied. */
  readonly body: Refused;

  constructor(status: number, body: Refused) {
    super(body.message);
    this.name = "DashboardError";
    this.code = body.code;
    this.status = status;
    this.body = body;
  }
}

/** An update of one of the answers that `followAll` follows. */
export interface Followed {
  /** The index of the answer in the list of requests. */
  readonly look: number;
  readonly answer?: unknown;
  /** Why there is no answer, at least for now. */
  readonly refused?: DashboardError;
}

/** Options of `followAll`. */
export interface FollowAllOptions extends FollowOptions {
  /** How old an answer may be, asked for each connection. By default the first reads afresh. */
  readonly maxAgeMs?: (() => number) | undefined;
  /** Called with the age of an answer each time that it is read, whether it has changed or not. */
  readonly onRead?: ((look: number, ageMs: number) => void) | undefined;
}

type Refusal = Refused & { readonly status: number };
type FollowEvent = Followed & { readonly refused?: Refusal; readonly ageMs?: number };

/** A client of a dashboard. Use {@link createClient}. */
export class DashboardClient {
  readonly #options: ClientOptions;

  constructor(options: ClientOptions) {
    checkClientOptions("createClient", options, ["url", "token", "headers"]);
    this.#options = options;
  }

  /** Makes a single request. @throws DashboardError */
  async get<Name extends keyof DashboardAnswers>(
    name: Name,
    query?: DashboardAnswers[Name][0],
    signal?: AbortSignal,
  ): Promise<DashboardAnswers[Name][1]> {
    const response = await this.#send(name, query, signal ? { signal } : {});
    return (await response.json()) as DashboardAnswers[Name][1];
  }

  /**
   * The current answer, and a new one whenever it changes; for `log`, only the new lines.
   * Reconnects after a lost connection, which is reported to `onLost`; ends when `signal` aborts.
   *
   * @throws DashboardError when the answer cannot be had, and another try would not help.
   */
  async *follow<Name extends keyof DashboardAnswers>(
    name: Name,
    query?: DashboardAnswers[Name][0],
    options: FollowOptions = {},
  ): AsyncGenerator<DashboardAnswers[Name][1], void> {
    for await (const { answer, refused } of this.followAll([[name, query ?? {}]], options)) {
      if (!refused) yield answer as DashboardAnswers[Name][1];
      else if (isTransient(refused)) options.onLost?.(refused);
      else throw refused;
    }
  }

  /**
   * Follows up to 10 answers over one connection. If one is refused, the others continue, and it
   * may arrive later.
   */
  async *followAll(
    looks: readonly (readonly [name: keyof DashboardAnswers, query?: object])[],
    options: FollowAllOptions = {},
  ): AsyncGenerator<Followed, void> {
    checkClientOptions("follow", options, ["signal", "onLost", "maxAgeMs", "onRead"]);
    const { signal, onRead } = options;
    const headers = { accept: "text/event-stream" };
    // Servers end streams routinely. A reconnect must not repeat answers or log lines.
    const queries = looks.map(([, query]) => query);
    // The content last yielded for each request, by its index in `looks`.
    const known = new Map<number, string>();
    const connect: Connect = (signal, isPoll) => {
      const look = looks.map(([name], index) => `${name}?${queryText(queries[index])}`);
      const maxAgeMs = options.maxAgeMs?.() ?? (known.size === 0 ? 0 : undefined);
      const query = { look, maxAgeMs, ages: onRead && 1, poll: isPoll ? 1 : undefined };
      return this.#send("follow", query, { headers, signal });
    };
    const onLost = (why: Error) => {
      known.clear();
      options.onLost?.(why);
    };
    const following = { ...(signal && { signal }), onLost };
    for await (const data of followEvents(connect, isFinal, following)) {
      const { refused, ageMs, ...event } = JSON.parse(data) as FollowEvent;
      const { look, answer } = event;
      if (ageMs !== undefined) {
        onRead?.(look, ageMs);
        continue;
      }
      // `revision` and `now` differ in otherwise equal answers, so they are left out here.
      const content = JSON.stringify([refused, { ...Object(answer), revision: 0, now: 0 }]);
      if (known.get(look) === content) continue;
      known.set(look, content);
      const cursor = looks[look]?.[0] === "log" && answer && logCursorOf(answer as LogAnswer);
      if (cursor) queries[look] = { ...queries[look], ...cursor };
      yield { ...event, ...(refused && { refused: new DashboardError(refused.status, refused) }) };
    }
  }

  /**
   * The events of a task's stream, each once and in order, until the task has ended. Reconnects
   * like {@link follow}, and starts over like `followStream`.
   *
   * @throws DashboardError from the loop.
   */
  stream<Chunk = unknown>(
    id: string,
    name: string,
    options: FollowFromOptions = {},
  ): StreamReader<Chunk> {
    checkClientOptions("stream", options, ["after", "signal", "onLost"]);
    const framesAfter = (after?: string) => this.#frames<Chunk>(id, name, { ...options, after });
    return readerOfFrames(() => startingOver(framesAfter, options.after));
  }

  /** Yields the server's messages for a stream, and resumes from the last cursor on a reconnect. */
  async *#frames<Chunk>(id: string, name: string, options: FollowFromOptions) {
    let { after } = options;
    const connect: Connect = (signal, isPoll) =>
      this.#send("stream", { id, name, after, poll: isPoll ? 1 : undefined }, { signal });
    for await (const data of followEvents(connect, isFinal, options)) {
      const frame = JSON.parse(data) as StreamFrame<Chunk> | Refusal;
      if ("cursor" in frame) after = frame.cursor;
      if (!("status" in frame)) yield frame;
      // After an error from 500 up, the loop goes on and reconnects.
      else if (frame.status < 500) throw new DashboardError(frame.status, frame);
    }
  }

  /** Performs an action. @throws DashboardError */
  act(act: Act): Promise<Acted> {
    return this.call("act", act);
  }

  /** Performs an operation of `api/openapi.json`, such as `tasks.signal`. @throws DashboardError */
  async call<Result = unknown>(operation: string, input: object = {}): Promise<Result> {
    const response = await this.#send(operation, undefined, {
      method: "POST",
      headers: { "content-type": "application/json", "x-etask": "1" },
      body: JSON.stringify(withSelectionKept(input)),
    });
    return (await response.json()) as Result;
  }

  async #send(name: string, query: object = {}, init: RequestInit): Promise<Response> {
    const { url = "./", token, headers } = this.#options;
    const text = queryText(query);
    const address = `${url.replace(/[^/]*$/, "")}api/${name}${text && `?${text}`}`;
    const own = token ? { authorization: `Bearer ${token}` } : undefined;
    const response = await fetch(address, {
      ...init,
      headers: { ...headers, ...own, ...(init.headers as Record<string, string> | undefined) },
    });
    const isApiResponse = /json|event-stream/.test(response.headers.get("content-type") ?? "");
    if (response.ok && isApiResponse) return response;
    const refused = (await response.json().catch(() => undefined)) as Refused | undefined;
    const message = response.ok
      ? `${response.url} returned a web page instead of data. If it is a login page, sign in again.`
      : `The server responded with status ${response.status}.`;
    throw new DashboardError(response.status, refused ?? { code: "HTTP", message });
  }
}

/**
 * Replaces `undefined` with `null` in `tag`, and in the fields of `filter`, which only changes of
 * many tasks have. JSON would drop such a field, and so select other tasks too; `null` makes the
 * server refuse the request.
 */
function withSelectionKept(input: unknown): unknown {
  if (!isObject(input)) return input;
  const kept = { ...input };
  if ("tag" in input) kept.tag ??= null;
  if (isObject(input.filter)) {
    const fields = Object.entries(input.filter).map(([name, value]) => [name, value ?? null]);
    kept.filter = Object.fromEntries(fields);
  }
  return kept;
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Encodes a query for the address; a list becomes repeated parameters. */
function queryText(query: object = {}): string {
  const pairs = Object.entries(query).flatMap(([key, value]): [string, string][] =>
    // An undefined tag is sent as "", which the server refuses. Omitted, it would select all tasks.
    key === "tag"
      ? [[key, typeof value === "string" ? value : ""]]
      : [value]
          .flat()
          .filter((each) => each !== undefined && each !== "")
          .map((each): [string, string] => [key, String(each)]),
  );
  return new URLSearchParams(pairs).toString();
}

/** Creates a client for scripts and programs, or for your own pages. */
export function createClient(options: ClientOptions = {}): DashboardClient {
  return new DashboardClient(options);
}

function isFinal(error: unknown): boolean {
  return error instanceof DashboardError && !isTransient(error);
}

/** Whether another try may succeed: the store, or a server behind a proxy, may come back. */
function isTransient({ status }: DashboardError): boolean {
  return status >= 500 || status === 429;
}
