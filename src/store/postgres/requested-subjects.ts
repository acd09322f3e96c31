/**
 * A cache that lets most searches for requests end without a scan (`request-search.ts`).
 *
 * A *request* is a call, such as a cancel, that an application's transaction has left for a process
 * to carry out. Its *subjects* are the id of its task, and the task's name with its key for
 * `unique`, `throttle` or `debounce`.
 *
 * An index on subjects would slow down the application's transactions, and only the schema's owner
 * could create it. So each process keeps the set of subjects in memory. Before every answer, it
 * adds those of the requests that have arrived since the last one. The set may still have subjects
 * whose requests are done, but it lacks none that was committed before the question.
 */
import { shared } from "../../base/async/shared.ts";
import type { Database } from "./database.ts";
import { allSubjectsSql, NEW_REQUESTS_MAX, newSubjectsSql } from "./sql/waiting-requests.ts";

/**
 * A larger set is read anew, which drops the subjects of finished requests. A request has two
 * subjects, so a fresh set is well below this.
 */
const SUBJECTS_MAX = 3 * NEW_REQUESTS_MAX;

/** The subjects of all requests that waited at a snapshot and a revision of one server. */
interface SubjectSet {
  readonly subjects: Set<string>;
  readonly server: string;
  readonly snapshot: string;
  readonly revision: number;
}

/** This process's set of subjects, which is updated before each answer. */
export class RequestedSubjects {
  readonly #database: Database;
  #cached: SubjectSet | undefined;

  constructor(database: Database) {
    this.#database = database;
  }

  /**
   * Whether a request may be waiting for one of `subjects`. If false, none is, and reads of the
   * store show the effects of all earlier requests for them.
   */
  async mayHave(subjects: readonly string[]): Promise<boolean> {
    const cached = await this.#update();
    return !cached || subjects.some((subject) => cached.subjects.has(subject));
  }

  /** Frees the memory. Call this when no request waits. */
  forget(): void {
    this.#cached = undefined;
  }

  /** Brings the set up to date; `undefined` if too many requests wait to keep their subjects. */
  readonly #update = shared(async () => {
    const before = this.#cached;
    const updated = before && before.subjects.size <= SUBJECTS_MAX && (await this.#read(before));
    this.#cached = updated || (await this.#read());
    return this.#cached;
  });

  /**
   * Reads all subjects, or adds those that are new since `before`. Returns `undefined` if there are
   * too many, or if the server has changed or lost revisions since `before`.
   */
  async #read(before?: SubjectSet): Promise<SubjectSet | undefined> {
    const { quotedSchema: s, statements } = this.#database;
    const [json, awaitsFlush, server, snapshot, revision] = await statements.row({
      text: before ? newSubjectsSql(s) : allSubjectsSql(s),
      values: before ? [before.snapshot, String(before.revision)] : [],
      columns: ["text?", "boolean", "text", "text", "text"],
    });
    const at = { server: String(server), snapshot: String(snapshot), revision: Number(revision) };
    if (!json) return undefined;
    if (before && (at.server !== before.server || at.revision < before.revision)) return undefined;
    // The query saw revisions that are not durable yet. `maintain` lets reads see them.
    if (awaitsFlush === "t") await this.#database.maintain();
    const subjects = before?.subjects ?? new Set<string>();
    for (const subject of (JSON.parse(json) as string[][]).flat()) subjects.add(subject);
    return { ...at, subjects };
  }
}
