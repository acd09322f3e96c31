/** The manual's monorepo, installed by pnpm outside the repository, with a React Router server. */
import { cp, mkdtemp, realpath, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect } from "vitest";
import { freePort } from "../../../scripts/etcd.mjs";
import { runIn } from "../package/installed.ts";
import { type Frameworks, INSTALL_MS_MAX } from "./installed.ts";
import { Terminals } from "./running.ts";
import { addFiles, sectionOf } from "./sections.ts";

/** The module that the manual's task imports inside `run`. It prints when it is loaded. */
export const WORKER_ONLY = {
  "packages/tasks/resize.ts": `
    console.log("a large library");
    export const resize = (file: string) => "small-" + file;
  `,
};

const ROUTER_VERSION = "8.5.3";

/**
 * The scripts, dependencies and Vite plugin of a project of create-react-router, without its pages
 * and styles. That generator downloads its template from GitHub, and tests use only the registry.
 */
const WEB_PACKAGE = {
  "package.json": JSON.stringify({
    name: "web",
    type: "module",
    scripts: {
      build: "react-router build",
      dev: "react-router dev",
      start: "react-router-serve ./build/server/index.js",
    },
    dependencies: {
      "@react-router/node": ROUTER_VERSION,
      "@react-router/serve": ROUTER_VERSION,
      isbot: "^5",
      react: "^19",
      "react-dom": "^19",
      "react-router": ROUTER_VERSION,
    },
    devDependencies: { "@react-router/dev": ROUTER_VERSION, vite: "^8" },
  }),
  "vite.config.ts": `
    import { reactRouter } from "@react-router/dev/vite";
    export default { plugins: [reactRouter()] };
  `,
  "app/root.tsx": 'export { Outlet as default } from "react-router";',
  "app/routes.ts": `
    import { route } from "@react-router/dev/routes";
    export default [route("photos/:file", "routes/photo.ts"), route("tasks/:id", "routes/task.ts")];
  `,
  "app/routes/task.ts": `
    import { app } from "@shop/tasks";
    export async function loader({ params }) {
      const task = await (await app).tasks.get(params.id);
      return task ? Response.json({ state: task.state }) : new Response(null, { status: 404 });
    }
  `,
};

/** A server that was started; disposing of it stops it. */
export interface Server extends AsyncDisposable {
  readonly url: string;
  readonly terminals: Terminals;
}

/** A monorepo that follows the manual; disposing of it deletes it. */
export interface Monorepo extends AsyncDisposable {
  /** Runs a line of the shell in the server's package. */
  inWeb(line: string): Promise<void>;
  /** Starts the script that `etask init` has added to the shared package. */
  startWorker(): Terminals;
  startServer(kind: "development" | "built"): Promise<Server>;
}

/** Creates the workspace, types the manual's commands, and copies its files. */
export async function createMonorepo({ folder: tools, tarball }: Frameworks): Promise<Monorepo> {
  const root = await realpath(await mkdtemp(join(tmpdir(), "etask-monorepo-")));
  const web = join(root, "packages/web");
  const remove = () => rm(root, { recursive: true, force: true });
  const shell = async (cwd: string, script: string) => {
    const path = `PATH=${join(tools, "node_modules", ".bin")}:${process.env.PATH}`;
    const ended = await runIn(cwd, "env", [path, "sh", "-ec", script], INSTALL_MS_MAX);
    expect(ended.code, ended.stdout + ended.stderr).toBe(0);
  };
  const { files, commands } = sectionOf("A monorepo");
  const manifest = "packages/tasks/package.json";
  const store = join(tools, "pnpm-store");
  try {
    await addFiles(root, {
      "package.json": '{ "private": true }',
      "pnpm-workspace.yaml": `packages: [packages/*]\nignoreScripts: true\nstoreDir: ${store}\n`,
      [manifest]: files[manifest] ?? "",
    });
    await addFiles(web, WEB_PACKAGE);
    await cp(tarball, join(root, "etask-packed.tgz"));
    await shell(root, commands.map((words) => words.join(" ")).join("\n"));
    const sources = Object.entries(files).filter(([path]) => path !== manifest);
    await addFiles(root, { ...Object.fromEntries(sources), ...WORKER_ONLY });
  } catch (error) {
    await remove();
    throw error;
  }
  return {
    inWeb: (line) => shell(web, line),
    startWorker() {
      const terminals = new Terminals(join(root, "packages/tasks"));
      terminals.start(["npm", "run", "worker"]);
      return terminals;
    },
    startServer: (kind) => startServer(web, kind, `embedded:${join(root, ".etask")}`),
    [Symbol.asyncDispose]: remove,
  };
}

/** Node starts the server itself. pnpm's launcher sets `NODE_PATH`, which hides a missing etask. */
async function startServer(
  folder: string,
  kind: "development" | "built",
  store: string,
): Promise<Server> {
  const port = String(await freePort());
  const named = kind === "built" ? { ETASK_STORE: store } : {};
  const terminals = new Terminals(folder, { PORT: port, HOST: "127.0.0.1", ...named });
  if (kind === "built") {
    await terminals.run(["npm", "run", "build"]);
    terminals.start(["npm", "run", "start"]);
  } else terminals.start(["npm", "run", "dev", "--host", "127.0.0.1", "--port", port]);
  return {
    url: `http://127.0.0.1:${port}`,
    terminals,
    // SIGKILL would leave the child of the development server behind.
    [Symbol.asyncDispose]: async () => void (await terminals.stop()),
  };
}
