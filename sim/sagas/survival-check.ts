/** R10 to R12: signal ids, failed undos and asks across the runs of a task. */
import { decodeJson } from "../../src/base/values/json.ts";
import type { WatchEvent } from "../../src/store/store.ts";
import { isFinal } from "../../src/task/records/state.ts";
import { type TaskStep, undoes } from "../oracle/task-step.ts";
import type { Find } from "./check.ts";
import type { Lineage, RevisionChanges } from "./lineage.ts";

/** The fields of interest in a signal, in the record of its acceptance, or in that of a step. */
interface Fields {
  readonly value?: unknown;
  readonly ask?: string;
  readonly answer?: unknown;
}

/** A signal with the edition of its task, and the digest of an ask. */
interface Unread {
  readonly signal: string;
  readonly born: number;
  readonly fresh: number;
  readonly ask: string | undefined;
}

/** An ask that a wait has received, and the edition of the task at that time. */
interface Received {
  readonly id: string;
  readonly record: string;
  readonly fresh: number;
}

/** Judges what the store keeps and loses when a task runs again. */
export class SurvivalCheck {
  readonly #lineage: Lineage;
  readonly #find: Find;
  /** The accepted signals of sagas, by task, creation and id. */
  readonly #accepted = new Set<string>();
  /** Unread signals, by their keys. */
  readonly #unread = new Map<string, Unread>();
  /** Received asks without an answer, by the key under which their senders wait. */
  readonly #received = new Map<string, Received>();

  constructor(lineage: Lineage, find: Find) {
    this.#lineage = lineage;
    this.#find = find;
  }

  /** Checks one revision. */
  step({ revision, events, steps }: RevisionChanges): void {
    const puts = events.flatMap((event) => {
      if (event.type !== "put" || !/^(mail|step)\//.test(event.key)) return [];
      return [{ ...(decodeJson(event.entry.value) as Fields), key: event.key }];
    });
    for (const put of puts) if (/^mail\/[^#]+#note\//.test(put.key)) this.#accept(revision, put);
    for (const event of events) if (event.type === "delete") this.#lose(event, puts);
    for (const { key, answer } of puts) if (answer) this.#received.delete(key);
    for (const [key, received] of this.#received) {
      const { id, record, fresh } = received;
      const isDeleted = events.some((event) => event.key === record && event.type === "delete");
      const sleeps = steps.some((step) => step.id === id && step.next?.asleep);
      if (this.#isGoing(id)) this.#received.delete(key);
      else if (isDeleted || (sleeps && this.#lineage.now(id)?.fresh !== fresh)) {
        this.#find("R12", revision, id, `the ask that ${record} has received is not refused`);
      }
    }
    for (const step of steps) this.#checkUndo(step);
  }

  #accept(revision: number, { key, value, ask }: Fields & { key: string }): void {
    const id = ownerOf(key);
    const { born = 0, fresh = 0 } = this.#lineage.now(id) ?? {};
    const signal = `${id} ${born} ${value}`;
    if (this.#accepted.has(signal)) this.#find("R10", revision, id, `it accepts ${value} again`);
    this.#accepted.add(signal);
    this.#unread.set(key, { signal, ask, born, fresh });
  }

  /** A key is deleted. If it is an unread ask, the same commit must give it to a wait. */
  #lose({ key, modRevision }: WatchEvent, puts: readonly (Fields & { key: string })[]): void {
    const unread = this.#unread.get(key);
    if (!unread) return;
    this.#unread.delete(key);
    const id = ownerOf(key);
    const { born, fresh = 0 } = this.#lineage.now(id) ?? {};
    if (born !== unread.born) return;
    if (unread.ask === undefined) {
      // Another input discards unread signals, and their senders may deliver them again.
      const isRead = puts.some((put) => put.key.startsWith(`step/${id}#`));
      if (!isRead && fresh > unread.fresh) this.#accepted.delete(unread.signal);
      return;
    }
    const wait = puts.find((put) => put.key.startsWith("step/") && put.ask === unread.ask);
    if (wait)
      this.#received.set(`mail/${id}#/~sent/${unread.ask}`, { id, record: wait.key, fresh });
    else if (!this.#isGoing(id)) {
      this.#find("R12", modRevision, id, "an unread ask is deleted");
    }
  }

  /** A failed undo stays until it is repeated or resolved, or the topmost task is removed. */
  #checkUndo({ revision, id, before, next }: TaskStep): void {
    if (!before || !isFinal(before.state) || !undoes(before)) return;
    const find = (what: string) => this.#find("R11", revision, id, `its undo has failed, ${what}`);
    if (!next && !this.#isGoing(id.split("/")[0] as string)) find("and it is removed");
    if (next && !isFinal(next.state) && !undoes(next)) find("and it begins a new run");
  }

  /** Whether a task is gone, or its removal has begun. */
  #isGoing(id: string): boolean {
    return !this.#lineage.now(id) || this.#lineage.removing.has(id);
  }
}

function ownerOf(key: string): string {
  return key.slice(key.indexOf("/") + 1, key.indexOf("#"));
}
