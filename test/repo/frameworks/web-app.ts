import { existsSync } from "node:fs";
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "vitest";
import { freePort } from "../../../scripts/etcd.mjs";
import { linkCloneBeside } from "../docs/shell.ts";
import { POLLING, Terminals, tryRoutes } from "./running.ts";
import { addFiles, type Section, sectionOf, WEB_APP } from "./sections.ts";

const section = (heading: string) => sectionOf(heading, WEB_APP);

/** A generated project that follows the page on web apps, one method for each of its steps. */
export class WebApp {
  readonly #folder: string;
  readonly #commands: Terminals;

  constructor(folder: string) {
    this.#folder = folder;
    this.#commands = new Terminals(folder, { NEXT_TELEMETRY_DISABLED: "1" });
  }

  /** Types the commands that install etask and set it up. */
  async setUp(): Promise<void> {
    await linkCloneBeside(this.#folder);
    for (const line of section("Set up").lines) await this.#commands.run(line);
  }

  /** Runs `etask init`, and copies the page's files. Returns the commands that it advises. */
  async init(framework: string, appModule: string): Promise<readonly string[]> {
    const { files, next } = JSON.parse(await this.#commands.run(["etask", "init", "--json"]));
    expect(Object.keys(files)).toContain(appModule);
    await addFiles(this.#folder, section(framework).files);
    return next;
  }

  /** Types what `init` has advised, then replaces the starter's task with the page's. */
  async tryStarter(advised: readonly string[], appModule: string): Promise<void> {
    const [worker = [], producer = []] = advised.map((line) => line.split(" "));
    await addFiles(this.#folder, { ".env": "ETASK_STORE=embedded:./development\n" });
    await using terminals = new Terminals(this.#folder);
    terminals.start(worker);
    expect(await terminals.run(producer)).toContain("Hello, World!");
    await this.copyTasks(appModule);
  }

  /** Replaces the example of `init` with the page's tasks. */
  async copyTasks(appModule: string): Promise<void> {
    await rm(join(this.#folder, appModule.replace("tasks", "producer")), { force: true });
    await addFiles(this.#folder, { [appModule]: section("Set up").files["tasks.ts"] ?? "" });
  }

  /** Runs a job from a route of the development server, and then `more`. */
  async develop(more?: (terminals: Terminals) => Promise<void>): Promise<void> {
    const env = { NEXT_TELEMETRY_DISABLED: "1", PORT: String(await freePort()) };
    await using terminals = new Terminals(this.#folder, env);
    for (const line of section("Develop").lines) terminals.start(line);
    try {
      // Vite ignores PORT, and takes a port that is free.
      const url = /http:\/\/localhost:\d+/;
      await expect.poll(() => terminals.text, POLLING).toMatch(url);
      await tryRoutes(url.exec(terminals.text)?.[0] ?? "", terminals);
      await more?.(terminals);
    } finally {
      // SIGKILL would leave the children of both behind.
      await terminals.stop();
    }
  }

  /** Builds with more `files`, on a store in which a task waits. The store must stay as it is. */
  async build(files: Section["files"]): Promise<void> {
    await addFiles(this.#folder, { ".env.local": "ETASK_STORE=embedded:./production\n" });
    await this.#etask("enqueue", "photo.shrink", "--id", "waiting", "--input", '{"file":"a"}');
    await addFiles(this.#folder, files);
    for (const line of section("Build").lines) await this.#commands.run(line);
    expect(await this.#etask("schedules", "list", "--json")).toBe("");
    expect(await this.#etask("tasks", "get", "waiting", "--json")).toContain('"state":"pending"');
  }

  /** Runs a job from the built server, sends SIGTERM, and returns both exit codes. */
  async serve(program: string): Promise<readonly (number | null)[]> {
    const [worker, ...servers] = section("Run in production").lines;
    const port = await freePort();
    await using terminals = new Terminals(this.#folder, { PORT: String(port), HOST: "127.0.0.1" });
    // With `exec`, the exit codes are those of the programs, not of their shells.
    terminals.start(`exec ${worker}`);
    terminals.start(`exec ${servers.find((line) => line.startsWith(`${program} `))}`);
    await tryRoutes(`http://127.0.0.1:${port}`, terminals);
    expect(await this.#etask("schedules", "list")).toContain("logo");
    expect(existsSync(join(this.#folder, ".etask")), terminals.text).toBe(false);
    return await terminals.stop();
  }

  #etask(...args: string[]): Promise<string> {
    return this.#commands.run(["etask", ...args]);
  }
}
