/**
 * One run of the demo: two workers start, tasks are enqueued, one worker is killed half-way, and at
 * the end the result is checked.
 *
 * Everything shown comes from one watch of the store, started before the first task is enqueued.
 */
import { once } from "node:events";
import type { App, TaskView } from "etask";
import { findingsOf, repeatedMessages } from "./check.ts";
import { DemoError } from "./demo-error.ts";
import { handOver, TASKS } from "./plan.ts";
import type { Screen } from "./screen.ts";
import { checkNodes, formatDisk, sendMessage } from "./tasks.ts";
import { eventLines, type Line, rowsOf, type Style } from "./view.ts";
import { WorkerProcess } from "./worker-process.ts";

const TITLE = `etask demo: ${TASKS} tasks for two workers, one of which is killed half-way`;
const DRAW_EVERY_MS = 100;
const HALF_WAY_PERCENT = 50;
const LATE_PERCENT = 65;
/** More than there ever are. */
const TASKS_MAX = 1_000;

/** The parts of a run. */
export interface FleetRunOptions {
  readonly app: App;
  readonly screen: Screen;
  /** The queue of its tasks, and the beginning of their ids. */
  readonly name: string;
  /** Leave the tasks in the store. */
  readonly keep: boolean;
}

/** See above. Disposing of it ends its processes and removes its tasks. */
export class FleetRun implements AsyncDisposable {
  readonly #app: App;
  readonly #screen: Screen;
  readonly #name: string;
  readonly #keep: boolean;
  readonly #tasks = new Map<string, TaskView>();
  readonly #story: Line[] = [];
  readonly #startedAt = performance.now();
  #workers: readonly WorkerProcess[] = [];
  #killed: WorkerProcess | undefined;

  constructor({ app, screen, name, keep }: FleetRunOptions) {
    this.#app = app;
    this.#screen = screen;
    this.#name = name;
    this.#keep = keep;
  }

  /**
   * Runs to the end. A worker that ends unasked aborts `stop`, too.
   *
   * @throws DemoError if the result is wrong.
   * @throws Whatever `stop` is aborted with.
   */
  async run(stop: AbortController): Promise<void> {
    stop.signal.throwIfAborted();
    const screen = this.#screen;
    screen.print([[{ text: TITLE, style: "bold" }], []]);
    const draw = () => screen.draw(this.#picture());
    const timer = screen.live ? setInterval(draw, DRAW_EVERY_MS) : undefined;
    const stopped = once(stop.signal, "abort").then(() => stop.signal.throwIfAborted());
    try {
      await Promise.race([stopped, this.#work(stop)]);
    } finally {
      clearInterval(timer);
      screen.close();
      screen.print([...(screen.live ? [] : [[]]), ...this.#picture(), []]);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#workers.map((worker) => worker.end("SIGKILL")));
    // The store may be what ended the run; then there is nothing that could be done.
    await this.#clearStore().catch(() => {});
  }

  async #clearStore(): Promise<void> {
    await this.#app.schedules.remove(this.#name);
    if (this.#keep) return;
    const { items } = await this.#list();
    // After an interruption some count as running until somebody misses their worker.
    await Promise.allSettled(items.map(({ id }) => this.#app.tasks.remove(id)));
  }

  async #work(stop: AbortController): Promise<void> {
    const { revision } = await this.#list();
    this.#workers = ["A", "B"].map((letter) => new WorkerProcess(letter, (why) => stop.abort(why)));
    await Promise.all(this.#workers.map(({ started }) => started));
    const names = this.#workers.map(({ letter, pid }) => `${letter} (process ${pid})`);
    this.#tell(`Workers ${names.join(" and ")} take tasks.`);
    await handOver(this.#app, this.#name);
    await this.#follow(revision, stop.signal);
    await this.#finish();
  }

  /** Keeps the tasks up to date until all have ended; on the way it kills a worker. */
  async #follow(after: number, signal: AbortSignal): Promise<void> {
    let lost: readonly TaskView[] = [];
    for await (const { task } of this.#app.tasks.watch({ prefix: this.#name, after, signal })) {
      if (!task) continue;
      this.#tasks.set(task.id, task);
      const victim = this.#killed ? undefined : this.#halfWay(task);
      if (victim) lost = await this.#kill(victim);
      if (lost.length > 0 && lost.every(({ id }) => this.#isSafe(id))) {
        const other = this.#workers.find((worker) => worker !== this.#killed);
        this.#tell(`Worker ${other?.letter} has started them again.`);
        lost = [];
      }
      const asked = [...this.#tasks.values()].filter(({ name }) => name !== checkNodes.name);
      if (asked.filter(({ finishedAt }) => finishedAt).length === TASKS) return;
    }
    signal.throwIfAborted();
  }

  /**
   * The worker to kill now: one that is half-way through a disk. Best is one that `task` shows to
   * have just sent a message, too; but on a busy machine the messages may be over by then.
   */
  #halfWay({ name, state, worker, progress }: TaskView): WorkerProcess | undefined {
    const sent = name === sendMessage.name && state === "running" && progress !== undefined;
    const disk = [...this.#tasks.values()].find((task) => {
      const percent = task.name === formatDisk.name ? (task.progress?.percent ?? 0) : 0;
      const now = percent >= (sent && task.worker === worker ? HALF_WAY_PERCENT : LATE_PERCENT);
      return task.state === "running" && now;
    });
    return disk && this.#workerOf(disk.worker);
  }

  /** Kills a worker; returns what it was running. */
  async #kill(victim: WorkerProcess): Promise<readonly TaskView[]> {
    this.#killed = victim;
    await victim.end("SIGKILL");
    // Nobody else writes about those tasks now, so what the store says is so.
    const tasks = (await this.#list()).items.filter(
      ({ state, worker }) => state === "running" && this.#workerOf(worker) === victim,
    );
    const count = `${tasks.length} task${tasks.length === 1 ? "" : "s"}`;
    this.#tell(`Worker ${victim.letter} was killed (kill -9) while it ran ${count}.`, "red");
    return tasks;
  }

  /** Whether a task that was lost runs elsewhere or has ended. */
  #isSafe(id: string): boolean {
    const task = this.#tasks.get(id);
    const runs = task?.state === "running" && this.#workerOf(task.worker) !== this.#killed;
    return runs || task?.finishedAt !== undefined;
  }

  /** Ends the schedule and the workers, and says what came out. */
  async #finish(): Promise<void> {
    await this.#app.schedules.remove(this.#name);
    const { items } = await this.#list();
    await Promise.all(items.map(({ id }) => this.#app.tasks.handle(id).settle()));
    await Promise.all(this.#workers.map((worker) => worker.end("SIGTERM")));
    for (const task of (await this.#list()).items) this.#tasks.set(task.id, task);
    const findings = await findingsOf([...this.#tasks.values()]);
    if (findings.length > 0) throw new DemoError(1, `Wrong result:\n${findings.join("\n")}`);
    this.#tell(`All ${TASKS} tasks are done, and none was lost.`, "green");
    const repeated = await repeatedMessages();
    if (repeated.length > 0) {
      const why = `as ${this.#killed?.letter} was killed before recording it`;
      const meaning = 'That is "at least once"; ctx.idempotencyKey guards against it.';
      this.#tell(`Sent twice: message ${repeated.join(" and ")}, ${why}. ${meaning}`, "yellow");
    }
  }

  #list() {
    return this.#app.tasks.list({ prefix: this.#name, limit: TASKS_MAX });
  }

  #workerOf(id: string | undefined): WorkerProcess | undefined {
    return this.#workers.find(({ ids }) => id !== undefined && ids.has(id));
  }

  /** Adds to the story, which stands below the tasks or, where nothing can be redrawn, above. */
  #tell(text: string, style?: Style): void {
    const lines = eventLines(
      performance.now() - this.#startedAt,
      { text, ...(style && { style }) },
      this.#screen.look,
    );
    if (this.#screen.live) this.#story.push(...lines);
    else this.#screen.print(lines);
  }

  #picture(): readonly Line[] {
    const scene = {
      tasks: [...this.#tasks.values()],
      letterOf: (id: string) => this.#workerOf(id)?.letter ?? "?",
      killed: this.#killed?.letter,
      now: Date.now(),
    };
    const rows = rowsOf(scene, this.#screen.look);
    return this.#story.length > 0 ? [...rows, [], ...this.#story] : rows;
  }
}
