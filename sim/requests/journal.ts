/** What has happened in a world with requests: the calls, and what each revision did for them. */
import { EventEmitter } from "node:events";
import { fieldsIn } from "../../src/base/values/json.ts";
import { REQUEST_PREFIX } from "../../src/store/inbox.ts";
import type { Part } from "../../src/store/part.ts";
import type { Entry, Revision, WatchBatch } from "../../src/store/store.ts";
import { definitionKey } from "../../src/task/keys/definition-keys.ts";
import { parseTaskKey, taskKey } from "../../src/task/keys/keyspace.ts";
import { joinedKey } from "../../src/task/keys/request-keys.ts";
import { signalInKey } from "../../src/task/keys/step-keys.ts";
import type { SpecRecord } from "../../src/task/records/records.ts";
import { isFinal } from "../../src/task/records/state.ts";
import type { Network } from "../network/network.ts";
import type { Finding } from "../oracle/finding.ts";
import { HistoryCheck } from "../oracle/history-check.ts";
import { decodedBatch } from "../world/codec.ts";
import { rowNumberIn, type Transaction } from "./database.ts";
import { type Call, NOTE, type Order, type Payload } from "./tasks.ts";

/** The name of the process that erases. It makes no other calls. */
export const OPERATOR = "operator";
/** A call may have read the store as it was this many revisions before its beginning. */
const STALE_REVISIONS = 40;

/** A task, from one change until the next. */
export interface Version {
  readonly spec: SpecRecord;
  /** It has ended, or was asked to. */
  readonly isOver: boolean;
  until: Revision;
}

/** A write for a call. */
export interface Effect {
  readonly call: Call;
  readonly kind: Parameters<Call["effects"]["has"]>[0];
  readonly task: string;
  /** The task before the write, if it existed. */
  readonly before: SpecRecord | undefined;
}

/** How a direct call has ended: with the id of its task, or with an error. */
export type Answer = { readonly task: string } | { readonly error: unknown };

interface Events {
  /** Emitted before the effect is listed in its call. */
  effect: [Effect];
  /** A request is gone. `isDropped`: an erasure or a removal has deleted it. */
  consume: [call: Call, isDropped: boolean];
  answer: [Call, Answer];
}

/** The facts and the findings of one world. */
export class Journal {
  readonly events: EventEmitter<Events> = new EventEmitter();
  readonly history: HistoryCheck = new HistoryCheck();
  readonly findings: Finding[] = this.history.findings;
  readonly calls: Call[] = [];
  /** The tenants whose erasure has begun. */
  readonly erased: Set<string> = new Set();
  readonly played: Map<string, number> = new Map();
  takes = 0;
  ends = 0;
  readonly #network: Network;
  readonly #byRow = new Map<number, Call>();
  /** The tags that a signal or cancel took from a request in an open transaction, or its task. */
  readonly #carriedTags = new Map<Call, readonly string[]>();
  readonly #versions = new Map<string, Version[]>();
  readonly #joined = new Map<string, string>();

  constructor(network: Network) {
    this.#network = network;
    network.listen((batch) => this.#step(decodedBatch(batch)));
  }

  fail(invariant: Finding["invariant"], about: Call | string, what: string): void {
    const subject = typeof about === "string" ? about : nameOf(about);
    this.findings.push({ invariant, revision: this.#network.storage.revision, subject, what });
  }

  count(what: string): void {
    this.played.set(what, (this.played.get(what) ?? 0) + 1);
  }

  note(call: Call, what: string): void {
    this.#network.scheduler.note(`${nameOf(call)} ${what}`);
  }

  begin(order: Order, tx: Transaction | undefined): Call {
    const { scheduler, storage } = this.#network;
    const isPublished = storage.get(definitionKey(order.name ?? "")) !== undefined;
    const began = { at: scheduler.now, revision: storage.revision, isPublished };
    const earlier = this.waiting(tx);
    const call = { ...order, number: this.calls.length, tx, began, earlier, effects: new Map() };
    this.calls.push(call);
    return call;
  }

  /** The call has left the last request of its transaction. */
  requests(call: Call, { requests }: Transaction): void {
    call.isRequest = true;
    this.#byRow.set(requests.at(-1)?.number ?? 0, call);
    const { tags } = fieldsIn(requests.at(-1)?.value);
    if (!call.name && Array.isArray(tags)) this.#carriedTags.set(call, tags);
  }

  /** The requests that have committed, or belong to `own`, and are not consumed. */
  waiting(own?: Transaction): Call[] {
    const all = [...this.#byRow.values()];
    return all.filter(({ tx, isConsumed }) => !isConsumed && (tx === own || isCommitted(tx)));
  }

  /** The task that an id leads to. */
  taskOf(id: string | undefined): string {
    return this.#joined.get(id ?? "") ?? id ?? "";
  }

  specOf(id: string | undefined): SpecRecord | undefined {
    return this.history.tasks.get(this.taskOf(id))?.spec;
  }

  /** The versions of a task that a call may have seen. */
  versionsFor({ began }: Call, id: string): Version[] {
    const all = this.#versions.get(id) ?? [];
    return all.filter(({ until }) => until >= began.revision - STALE_REVISIONS);
  }

  openTasks(): string[] {
    const tasks = [...this.history.tasks].filter(([, { spec }]) => spec);
    return tasks.filter(([, { state }]) => !state || !isFinal(state.state)).map(([id]) => id);
  }

  #step(batch: WatchBatch): void {
    const entries = batch.events.flatMap((event) => (event.type === "put" ? event.entry : []));
    const consumed = new Map<Call, Part | undefined>();
    for (const { type, key } of batch.events) {
      const call = key.startsWith(REQUEST_PREFIX) && this.#byRow.get(rowNumberIn(key));
      if (!call) continue;
      this.note(call, type === "put" ? `is ${key}` : "is consumed");
      if (type === "put") continue;
      call.isConsumed = true;
      const deletes = ({ writes }: Part) => writes.some((write) => write.key === key);
      consumed.set(call, this.#network.writer?.parts.find(deletes));
    }
    const effects = entries.flatMap((entry) => this.#effectIn(entry) ?? []);
    for (const { before, next } of this.history.step(batch)) {
      if (!next || next.state === before?.state) continue;
      if (next.state === "running") this.takes += 1;
      if (isFinal(next.state)) this.ends += 1;
    }
    for (const { key, value } of entries.filter(({ key }) => key.startsWith(joinedKey("")))) {
      this.#joined.set(key.slice(joinedKey("").length), String(fieldsIn(value).id));
    }
    const refusals = [...consumed].flatMap(([call, part]) => this.#refusalIn(call, part) ?? []);
    const others = effects.filter(({ task }) => !refusals.some((each) => each.task === task));
    const superseded = [...consumed.keys()].flatMap(
      (call) => this.#supersededIn(call, others) ?? [],
    );
    for (const effect of [...refusals, ...superseded, ...others]) {
      this.note(effect.call, `takes effect: ${effect.kind} on ${effect.task}`);
      this.events.emit("effect", effect);
      effect.call.effects.set(effect.kind, effect.task);
    }
    const ids = batch.events.flatMap(({ key }) => parseTaskKey(key)?.id ?? []);
    for (const id of new Set(ids)) this.#addVersion(id, batch.revision);
    for (const call of consumed.keys()) this.events.emit("consume", call, this.#isDropped(call));
  }

  /** What an entry does for a call. The history does not have it yet. */
  #effectIn({ key, value }: Entry): Effect | undefined {
    const isMail = key.startsWith("mail/") && signalInKey(key) === NOTE.name;
    const task = isMail ? key.slice("mail/".length, key.indexOf("#")) : parseTaskKey(key)?.id;
    if (task === undefined) return undefined;
    const before = this.history.tasks.get(task)?.spec;
    const record = fieldsIn(value);
    const by = (kind: Effect["kind"], number: number | undefined) => {
      const call = this.calls[number ?? -1];
      return call && { call, kind, task, before };
    };
    if (isMail) return by("signal", callIn(record.value));
    if (key === taskKey(task, "spec")) {
      const input = by("input", callIn(record.input));
      // The input of a `signalOrStart` may serve a later run; its effect is its signal.
      const isNew = input?.call.op === "enqueue" && callIn(before?.input) !== input.call.number;
      return isNew ? input : undefined;
    }
    const cancel = by("cancel", Number.parseInt(Object(record.cancel ?? record).reason, 10));
    // The reason moves from the request to the state.
    return cancel?.call.effects.get("cancel") === task ? undefined : cancel;
  }

  /** Of the debounced requests in one commit, only the last one leaves its input. */
  #supersededIn(call: Call, effects: readonly Effect[]): Effect | undefined {
    const last = effects.find(
      ({ kind, task }) => kind === "input" && task === this.taskOf(call.id),
    );
    if (call.name !== "debounce" || !last || last.call === call) return undefined;
    if (last.call.key !== call.key || call.earlier.includes(last.call)) return undefined;
    this.count("requested enqueue: shares a commit");
    // The tags of a new task may be those of a later call, because a task without tags accepts any.
    const created = call.tags || call.hasType ? this.specOf(last.task) : undefined;
    return { ...last, call, before: last.before ?? created };
  }

  /** A refusal is a task that has failed when it is created. */
  #refusalIn(call: Call, part: Part | undefined): Effect | undefined {
    const spec = part?.writes.find(({ key }) => key.endsWith("#spec"));
    const task = parseTaskKey(spec?.key ?? "")?.id ?? "";
    const isNew = this.#network.storage.get(taskKey(task, "spec"))?.version === 1;
    const hasFailed = this.history.tasks.get(task)?.state?.state === "failed";
    return isNew && hasFailed ? { call, kind: "refusal", task, before: undefined } : undefined;
  }

  #isDropped(call: Call): boolean {
    if (call.effects.size > 0) return false;
    const deletes = ({ op, tx }: Call) =>
      op === "remove" || (op === "cancel" && !tx && call.name !== undefined);
    if (this.calls.some((each) => each.id === call.id && deletes(each))) return true;
    if (!this.#network.writer?.process.name.startsWith(OPERATOR)) return false;
    const target = call.name ? [] : this.versionsFor(call, this.taskOf(call.id));
    // A signal or a cancel belongs to its task, or to the first request that would create that.
    const creator = call.earlier.find(
      ({ id, name, isInvalid }) => name && id === call.id && !isInvalid,
    );
    const owner = call.name ? call : creator;
    const tags = [
      call.tenant,
      owner?.tenant ?? "",
      ...(this.#carriedTags.get(call) ?? []),
      ...target.flatMap(({ spec }) => spec.tags ?? []),
    ];
    return tags.some((tag) => this.erased.has(tag));
  }

  #addVersion(id: string, revision: Revision): void {
    const versions = this.#versions.get(id) ?? [];
    this.#versions.set(id, versions);
    const last = versions.at(-1);
    if (last) last.until = Math.min(last.until, revision);
    const { spec, state } = this.history.tasks.get(id) ?? {};
    const isAsked = this.#network.storage.get(taskKey(id, "cancel")) !== undefined;
    const isOver = isAsked || (state !== undefined && isFinal(state.state));
    if (spec) versions.push({ spec, isOver, until: Infinity });
  }
}

/** Whether a call was made in a transaction that has committed. */
export function isCommitted(tx: Transaction | undefined): boolean {
  return tx?.state === "committed";
}

/** A call in findings and in the trace. */
export function nameOf({ number, op, id, key }: Call): string {
  return `call ${number} (${op} ${key ?? id ?? "new"})`;
}

/** The number of the call that an input or a value comes from. */
export function callIn(payload: unknown): number | undefined {
  return (payload as Payload | undefined)?.call;
}
