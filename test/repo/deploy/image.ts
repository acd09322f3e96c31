import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { MissingProgram } from "../../../scripts/debian.mjs";
import { runIn } from "../package/installed.ts";

/** For what npm installs on a busy machine. */
export const BUILD_MS_MAX = 600_000;

/** The user that images of Node have. */
const NODE_USER = 1_000;

/**
 * Enters an image: this machine's own root, with the changes of the image on top. `$1` is its
 * place, `$2` says whether it may be changed, `$3` is the user; then come the folder and a command.
 * Volumes keep the owner that their folder has in the image, as with Docker.
 */
const ENTER = `
  set -e
  place=$1 mode=$2 user=$3
  shift 3
  mount -t overlay -o "lowerdir=/,upperdir=$place/upper,workdir=$place/work" image "$place/root"
  cd "$place/root"
  mount -t proc proc proc
  mount --rbind /dev dev
  mount -t tmpfs tmpfs tmp
  if [ "$mode" = ro ]; then
    ip link set lo up
    for volume in $VOLUMES; do
      [ -d "$place/volumes$volume" ] || { mkdir -p "$place/volumes"; cp -a ".$volume" "$place/volumes"; }
      mount --bind "$place/volumes$volume" ".$volume"
    done
    mount -o remount,ro "$place/root"
  fi
  exec chroot --userspec="$user" . /bin/sh -c 'cd "$0" && exec "$@"' "$@"
`;

/** Throws `MissingProgram` unless this process can do what Docker does. */
export function requireRoot(): void {
  if (process.platform === "linux" && process.getuid?.() === 0) return;
  throw new MissingProgram("root", "an image cannot be built; run the tests as root on Linux");
}

/** What a Dockerfile makes, without Docker. Instructions that have no effect here are ignored. */
export class Image implements AsyncDisposable {
  readonly #location: string;
  readonly #env: Record<string, string> = {};
  readonly #volumes: string[] = [];
  #folder = "/";
  #user = "root";
  #command: readonly string[] = [];

  private constructor(location: string) {
    this.#location = location;
  }

  /** Follows the Dockerfile of a folder. Rejects with what a command said when it fails. */
  static async build(folder: string): Promise<Image> {
    const image = new Image(await mkdtemp(join(tmpdir(), "etask-image-")));
    const text = await readFile(join(folder, "Dockerfile"), "utf8");
    const lines = text.replaceAll("\\\n", " ").split("\n");
    for (const line of lines.filter((each) => /^[A-Z]/.test(each))) {
      const [, name = "", rest = ""] = /^(\w+)\s+(.*)$/.exec(line) ?? [];
      await image.#follow(folder, name, rest);
    }
    return image;
  }

  async #follow(context: string, name: string, rest: string): Promise<void> {
    if (name === "FROM") await this.#begin();
    else if (name === "WORKDIR") this.#folder = rest;
    else if (name === "USER") this.#user = rest;
    else if (name === "VOLUME") this.#volumes.push(rest);
    else if (name === "CMD") this.#command = JSON.parse(rest);
    else if (name === "ENV") {
      const [key = "", value = ""] = rest.split("=");
      this.#env[key] = value;
    } else if (name === "COPY") await this.#copy(context, rest);
    else if (name === "RUN") await this.#run(["/bin/sh", "-c", rest]);
  }

  async #begin(): Promise<void> {
    for (const folder of ["upper/etc", "work", "root"]) {
      await mkdir(join(this.#location, folder), { recursive: true });
    }
    for (const [file, entry] of [
      ["passwd", `node:x:${NODE_USER}:${NODE_USER}::/home/node:/bin/sh\n`],
      ["group", `node:x:${NODE_USER}:\n`],
    ] as const) {
      const known = await readFile(join("/etc", file), "utf8");
      await writeFile(join(this.#location, "upper/etc", file), entry + known);
    }
  }

  /** The shell finds the files, and tar leaves out what `.dockerignore` names. */
  async #copy(context: string, rest: string): Promise<void> {
    const words = rest.split(/\s+/);
    const target = join(this.#location, "upper", this.#folder, words.pop() ?? "");
    await mkdir(target, { recursive: true });
    const pack = `tar --exclude-from=.dockerignore -cf - ${words.join(" ")}`;
    const script = `set -e; ${pack} | tar --no-same-owner --no-overwrite-dir -xf - -C "$0"`;
    await expectDone(runIn(context, "sh", ["-c", script, target]));
  }

  async #run(command: readonly string[]): Promise<void> {
    const env = Object.entries(this.#env).map(([key, value]) => `${key}=${value}`);
    const args = ["--mount", "--pid", "--fork", "sh", "-c", ENTER, "sh", this.#location, "rw"];
    const all = [...args, this.#user, this.#folder, "/usr/bin/env", ...env, ...command];
    await expectDone(runIn("/", "unshare", all, BUILD_MS_MAX));
  }

  /** Starts the image's command, with a root that cannot be changed and a network of its own. */
  async start(): Promise<Container> {
    const env = { PATH: process.env.PATH ?? "", HOME: "/tmp", ...this.#env };
    const enter = ["sh", "-c", ENTER, "sh", this.#location, "ro", this.#user, this.#folder];
    const child = spawn(
      "unshare",
      ["--mount", "--pid", "--net", "--fork", "--kill-child", ...enter, ...this.#command],
      { env: { ...env, VOLUMES: this.#volumes.join(" ") }, stdio: ["ignore", "pipe", "inherit"] },
    );
    return new Container(child, env);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return rm(this.#location, { recursive: true, force: true });
  }
}

/** A running image. */
export class Container implements AsyncDisposable {
  readonly #child: ChildProcess;
  readonly #env: Readonly<Record<string, string>>;
  readonly #ended: Promise<unknown[]>;
  /** All that its command has said. */
  said = "";

  constructor(child: ChildProcess, env: Readonly<Record<string, string>>) {
    this.#child = child;
    this.#env = env;
    this.#ended = once(child, "close");
    child.stdout?.on("data", (text) => {
      this.said += text;
    });
  }

  /** As `docker exec`: runs another command in it, as the same user. */
  async exec(...command: readonly string[]) {
    const user = ["--setuid", `${NODE_USER}`, "--setgid", `${NODE_USER}`];
    const env = Object.entries(this.#env).map(([key, value]) => `${key}=${value}`);
    const inside = ["--target", `${await this.#pid()}`, "--all", "--root", "--wd", ...user];
    return runIn("/", "nsenter", [...inside, "/usr/bin/env", ...env, ...command]);
  }

  /** As `docker stop`: sends SIGTERM to its first process, and resolves to the exit code. */
  async stop(): Promise<unknown> {
    process.kill(await this.#pid(), "SIGTERM");
    const [code] = await this.#ended;
    return code;
  }

  /** Its first process, as this machine counts them. */
  async #pid(): Promise<number> {
    const { pid } = this.#child;
    return Number(await readFile(`/proc/${pid}/task/${pid}/children`, "utf8"));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#ended;
  }
}

async function expectDone(running: ReturnType<typeof runIn>): Promise<void> {
  const { code, stdout, stderr } = await running;
  if (code !== 0) throw new Error(`It ended with ${code}:\n${stdout}${stderr}`);
}
