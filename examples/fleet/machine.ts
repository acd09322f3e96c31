/** A simulated machine: an `etask agent`, and the folder that `methods.py` works on. */
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { fileURLToPath } from "node:url";
import { Program } from "./processes.ts";

const ETASK = new URL("./cli/main.js", import.meta.resolve("etask")).href;
const CONFIG = fileURLToPath(new URL("./agent.json", import.meta.url));

/** What all machines share. */
export interface Site {
  readonly store: string;
  readonly folder: string;
  /** Called when a machine has gone down or come up. */
  changed(machine: Machine): void;
}

/** Restarts its agent whenever it has ended, like systemd. */
export class Machine {
  readonly name: string;
  readonly rack: string;
  isUp = false;
  /** It is no longer part of the cluster. */
  isRetired = false;
  /** If false, it stays down after its next shutdown. */
  boots = false;
  readonly #site: Site;
  readonly #folder: string;
  #port = "0";
  #agent: Program | undefined;

  constructor(name: string, rack: string, site: Site) {
    this.name = name;
    this.rack = rack;
    this.#site = site;
    this.#folder = join(site.folder, name);
    mkdirSync(this.#folder);
    this.write("journal");
    this.install();
  }

  /** Installs the one program of which each machine has its own copy. */
  install(): void {
    const script = '#!/bin/sh\necho "verified on $ETASK_AGENT"\n';
    writeFileSync(join(this.#folder, "verify-backup"), script, { mode: 0o755 });
  }

  /** Turns it on, and waits until its agent serves. */
  async on(): Promise<void> {
    this.boots = true;
    const flags = ["--name", this.name, "--label", `rack=${this.rack}`, "--port", this.#port];
    const PATH = `${this.#folder}${delimiter}${process.env.PATH}`;
    const env = { ETASK_STORE: this.#site.store, TMPDIR: this.#site.folder, PATH };
    const agent = new Program(ETASK, ["agent", "--config", CONFIG, ...flags], env);
    this.#agent = agent;
    this.write("agent.pid", String(agent.pid));
    agent.ended.then(() => {
      this.#become(false);
      // An agent that ends before it serves is restarted, too.
      if (this.boots) this.on().catch(() => {});
    });
    // The same port each time, so that workers detect at once that it is back.
    const [, port = ""] = await agent.says(/"address":"127\.0\.0\.1:(\d+)"/);
    this.#port = port;
    this.#become(true);
  }

  /** A short power failure. */
  async losePower(): Promise<void> {
    await this.#agent?.end("SIGKILL");
  }

  /** Stops its agent and leaves it off. */
  async off(signal: NodeJS.Signals): Promise<void> {
    this.boots = false;
    await this.#agent?.end(signal);
  }

  /** How often its methods have recorded an event. */
  count(event: string): number {
    const journal = readFileSync(join(this.#folder, "journal"), "utf8");
    return journal.split("\n").filter((line) => line === event).length;
  }

  has(file: string): boolean {
    return existsSync(join(this.#folder, file));
  }

  write(file: string, text = ""): void {
    writeFileSync(join(this.#folder, file), text);
  }

  remove(file: string): void {
    rmSync(join(this.#folder, file));
  }

  #become(isUp: boolean): void {
    this.isUp = isUp;
    this.#site.changed(this);
  }
}
