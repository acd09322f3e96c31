/** An app with alerts in virtual time, and a person who runs its commands as they are printed. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "vitest";
import { type App, type AppOptions, createApp } from "../../../src/app/app.ts";
import type { Duration } from "../../../src/base/time/duration.ts";
import type { CheckedRemedy } from "../../../src/broker/why/changes.ts";
import type { Finding } from "../../../src/diagnosis/finding.ts";
import { defineTask, type RegisteredTask } from "../../../src/task/define/task.ts";
import { wordsOf } from "../../repo/docs/commands.ts";
import { diagnose } from "../../support/diagnose.ts";
import { createWorld, type World } from "../../support/world.ts";
import { withinOn } from "../cli/within.ts";

/** The app module of a command gets its app from this global. */
const OPEN_APP = "etaskAdviceApp";

/** The world of one incident. */
export class Stage implements AsyncDisposable {
  readonly world: World = createWorld();
  /** What the handlers have done, in order. */
  readonly effects: string[] = [];
  /** The texts of the alerts. */
  readonly posts: string[] = [];
  /** The commands that were run. */
  readonly followed: string[] = [];
  /** The reasons and findings that were read. */
  readonly seen: Pick<Finding, "hint" | "caution">[] = [];
  /** Whether the cause of the incident lasts. */
  isBroken = true;
  app!: App;

  /** Opens the app, and starts a worker with a healthy task that no advice may end. */
  async start(tasks: readonly RegisteredTask[], options: Partial<AppOptions> = {}): Promise<App> {
    const { world } = this;
    const healthy = defineTask({
      name: "healthy",
      queue: "healthy",
      warnAfter: "30d",
      run: (_: undefined, { signal }) => world.clock.sleep(20 * 86_400_000, signal),
    });
    const own = await world.app([healthy], { name: "healthy", beat: false });
    await world.drive(own.createWorker({ queues: ["healthy"], idle: false, drain: 0 }).start());
    await world.drive(healthy.delay(undefined, { id: "healthy" }));
    const send = ({ text }: { text: string }) => void this.posts.push(text);
    this.app = await world.app(tasks, { alerts: { send }, ...options });
    await world.drive(this.app.createWorker({ concurrency: 10, idle: false, drain: 0 }).start());
    return this.app;
  }

  /** Records an effect, and then throws `error` while the cause lasts. */
  effect(what: string, error?: () => unknown): void {
    this.effects.push(what);
    if (error && this.isBroken) throw error();
  }

  skip(time: Duration): Promise<void> {
    return this.world.clock.advance(time);
  }

  async stateOf(id: string): Promise<string | undefined> {
    return (await this.app.tasks.get(id))?.state;
  }

  async why(id: string, code?: string) {
    const { reasons } = await this.world.drive(this.app.tasks.why(id));
    const reason = reasons.find((each) => code === undefined || each.code === code);
    expect(reason, JSON.stringify(reasons)).toBeDefined();
    this.seen.push(reason ?? {});
    return reason as (typeof reasons)[0];
  }

  async finding(code: string, fits = (_: Finding) => true): Promise<Finding> {
    const findings = await this.world.drive(diagnose(this.world.store, this.world.clock));
    const finding = findings.find((each) => each.code === code && fits(each));
    expect(finding, JSON.stringify(findings)).toBeDefined();
    this.seen.push(finding ?? {});
    return finding as Finding;
  }

  /** Runs the remedy of a reason or finding, which must be `expected`, with `json` filled in. */
  async follow(
    advice: { readonly remedy?: string | undefined; readonly command?: string },
    expected: CheckedRemedy,
    json = "null",
  ): Promise<void> {
    expect(advice.remedy ?? advice.command).toBe(expected.remedy);
    await this.run(expected.remedy.replace(/ JSON\b/, ` '${json}'`));
  }

  /** Runs every command that the alerts have posted so far, unless it needs a person's result. */
  async followAlerts(): Promise<void> {
    const posted = this.posts.join("\n").match(/\betask [a-z]+ .*/g) ?? [];
    const commands = posted.filter((command) => !command.endsWith(" --result JSON"));
    expect(commands).not.toEqual([]);
    for (const command of new Set(commands)) await this.run(command);
  }

  /** Runs every posted command without its `--dry-run`, as a reader in a hurry does. */
  async followAlertsBlindly(): Promise<void> {
    const posted = this.posts.join("\n").match(/\betask [a-z]+ .*/g) ?? [];
    // The command that starts a worker needs the reader's own file.
    const commands = new Set(posted.filter((command) => !command.includes("--app FILE")));
    expect(commands.size).toBeGreaterThan(0);
    for (const command of commands) await this.runAnyway(command.replace(" --dry-run", ""));
  }

  /** Runs a command that may be refused, lets a minute pass, and returns what it has printed. */
  async runAnyway(line: string): Promise<string> {
    const [[, ...args] = []] = wordsOf(line);
    const { code, stdout, stderr } = await this.#command(args);
    expect([0, 1], `${line}: ${stderr}`).toContain(code);
    await this.skip("1m");
    return stdout + stderr;
  }

  /** Runs a command that is refused for its plan, and then again as the refusal says. */
  async runAfterRefusal(line: string): Promise<void> {
    const [[, ...args] = []] = wordsOf(line);
    const refusal = { code: 1, stderr: expect.stringContaining("repeat the command with --yes") };
    expect(await this.#command(args)).toMatchObject(refusal);
    await this.run(`${line} --yes`);
  }

  /** Runs a line of the shell through the command line, and lets a minute pass. */
  async run(line: string): Promise<void> {
    for (const [program, ...args] of wordsOf(line)) {
      expect(program).toBe("etask");
      const said = await this.#command(args);
      // A command that only reads needs a URL. It finds an empty store, so only its words count.
      const onlyReads = said.stderr.includes("does not exist yet");
      expect(onlyReads ? [0, 1] : [0], `${line}: ${said.stderr}`).toContain(said.code);
    }
    this.followed.push(line);
    await this.skip("1m");
    expect(await this.stateOf("healthy")).toBe("running");
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.world[Symbol.asyncDispose]() as Promise<void>;
  }

  async #command(args: readonly string[]) {
    const { clock, random, storage } = this.world;
    const folder = await mkdtemp(join(tmpdir(), "etask-advice-"));
    const module = join(folder, "app.mjs");
    await writeFile(module, `export const app = globalThis.${OPEN_APP}();`);
    // No time passes while the command reads real files.
    let stepMs = 0;
    const open = () => {
      stepMs = 10;
      return createApp({ store: storage.open(), clock, random, logger: false });
    };
    Object.assign(globalThis, { [OPEN_APP]: open });
    try {
      let isDone = false;
      const said = withinOn(clock, ...args, "--app", module).finally(() => {
        isDone = true;
      });
      while (!isDone) await clock.advance(stepMs).then(() => new Promise(setImmediate));
      return await said;
    } finally {
      Reflect.deleteProperty(globalThis, OPEN_APP);
      await rm(folder, { recursive: true });
    }
  }
}
