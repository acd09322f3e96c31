/** An operator who runs `etask store upgrade` during a storm, until it succeeds. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { open } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { systemClock } from "../src/base/time/clock.ts";
import type { Store, WatchBatch } from "../src/store/store.ts";
import { StoreError } from "../src/store/store-errors.ts";
import { AGENTS_RANGE, AWAY_RANGE, META_KEY, WORKERS_RANGE } from "../src/task/keys/keyspace.ts";
import { isByKey } from "../src/task/keys/lane-keys.ts";
import { FILL_DELAY_MS } from "../src/task/processes/index-fill.ts";
import { deleteDamaged } from "./record-faults.ts";

/** The faults go on for this long: the command's wait, and its three starts. */
export const UPGRADE_STORM_MS: number = FILL_DELAY_MS + 10_000;

const RUNS_MAX = 40;
const AGAIN_MS = 1_000;

/** What {@link Upgrade} needs. */
export interface UpgradeOptions {
  /** The compiled program of the actors, beside which the command is. */
  readonly program: URL;
  /** The store as the command reaches it, and without faults. */
  readonly url: string;
  readonly store: Store;
  readonly directory: string;
  readonly say: (line: string) => void;
}

/** Runs the command, and kills it when it has raised the layout, and as it fills the index. */
export class Upgrade implements Disposable {
  runs = 0;
  kills = 0;
  readonly #options: UpgradeOptions;
  /** The first raises the layout, and the second ends the wait. */
  #writesOfMeta = 0;
  #hasKilledFill = false;
  #child: ChildProcess | undefined;
  #isDisposed = false;

  constructor(options: UpgradeOptions) {
    this.#options = options;
  }

  /** Resolves to whether a run has succeeded. */
  async run(): Promise<boolean> {
    const { program, url, directory, say } = this.#options;
    const command = fileURLToPath(new URL("../../src/cli/main.js", program));
    await using output = await open(join(directory, "upgrade.out"), "a");
    while (this.runs < RUNS_MAX) {
      await this.#deleteDamaged();
      if (this.#isDisposed) break;
      this.runs += 1;
      this.#child = spawn(process.execPath, [command, "store", "upgrade", "--store", url], {
        cwd: directory,
        stdio: ["ignore", output.fd, output.fd],
      });
      const [code, signal] = await once(this.#child, "exit");
      say(`etask store upgrade has ended with ${code ?? signal}`);
      if (code === 0) return true;
      if (signal === "SIGKILL") this.kills += 1;
      else await systemClock.sleep(AGAIN_MS);
    }
    return false;
  }

  /** Call it with each new revision. */
  observe({ events }: WatchBatch): void {
    if (events.some(({ key }) => key === META_KEY)) {
      this.#writesOfMeta += 1;
      if (this.#writesOfMeta === 1) this.#child?.kill("SIGKILL");
    }
    const isFilling = this.#writesOfMeta > 1 && events.every(({ key }) => isByKey(key));
    if (isFilling) this.#hasKilledFill ||= this.#child?.kill("SIGKILL") ?? false;
  }

  /**
   * The command takes a damaged record of a process for an older release, and refuses. When that of
   * an agent is deleted, the Beat writes another one, so this is repeated before each run.
   */
  async #deleteDamaged(): Promise<void> {
    try {
      for (const range of [WORKERS_RANGE, AGENTS_RANGE, AWAY_RANGE]) {
        await deleteDamaged(this.#options.store, range);
      }
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
    }
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true;
    this.#child?.kill("SIGKILL");
  }
}
