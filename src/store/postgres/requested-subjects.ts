/**
 * The subjects (task ids and keys of claims) that waiting requests may have, so that a search for
 * any other subject need not scan them.
 *
 * An index in the database would slow down the application's transactions, and only the schema's
 * owner could create it. So each process keeps the subjects itself. Before every answer, it reads
 * those of the requests that have come since the last one. The set may keep a subject whose
 * requests are done, but it lacks none that was committed before the question.
 */
import { shared } from "../../base/async/shared.ts";
import type { Database } from "./database.ts";
import { allSubjectsSql, NEW_REQUESTS_MAX, newSubjectsSql } from "./sql/waiting-requests.ts";

/** A request has two subjects. Beyond this, those of finished requests are dropped. */
const SUBJECTS_MAX = 3 * NEW_REQUESTS_MAX;

/** The subjects of all requests that waited at a snapshot and a revision of one server. */
interface Known {
  readonly subjects: Set<string>;
  readonly server: string;
  readonly snapshot: string;
  readonly revision: number;
}

/** This process's set of subjects, which is updated before each answer. */
export class RequestedSubjects {
  readonly #database: Database;
  #known: Known | undefined;

  constructor(database: Database) {
    this.#database = database;
  }

  /** If false, no request waits for these subjects, and reads show the effects of earlier ones. */
  async mayHave(subjects: readonly string[]): Promise<boolean> {
    const known = await this.#update();
    return !known || subjects.some((subject) => known.subjects.has(subject));
  }

  /** Frees the memory. */
  forget(): void {
    this.#known = undefined;
  }

  /** `undefined` if too many requests wait. */
  readonly #update = shared(async () => {
    const before = this.#known;
    const updated = before && before.subjects.size <= SUBJECTS_MAX && (await this.#read(before));
    this.#known = updated || (await this.#read());
    return this.#known;
  });

  /** `undefined` if there are too many, or if `before` is from another history. */
  async #read(before?: Known): Promise<Known | undefined> {
    const { s, statements } = this.#database;
    const [json, isAhead, server, snapshot, revision] = await statements.row({
      text: before ? newSubjectsSql(s) : allSubjectsSql(s),
      values: before ? [before.snapshot, String(before.revision)] : [],
      columns: ["text?", "boolean", "text", "text", "text"],
    });
    const at = { server: String(server), snapshot: String(snapshot), revision: Number(revision) };
    if (!json) return undefined;
    if (before && (at.server !== before.server || at.revision < before.revision)) return undefined;
    if (isAhead === "t") await this.#database.tend();
    const subjects = before?.subjects ?? new Set<string>();
    for (const subject of (JSON.parse(json) as string[][]).flat()) subjects.add(subject);
    return { ...at, subjects };
  }
}
