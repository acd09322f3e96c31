import { exec, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { cp, mkdir, readdir, readFile, stat, symlink, writeFile } from "node:fs/promises";
import { homedir } from "node:os";
import { dirname, join, posix, relative, resolve } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { HANG_MS } from "../../support/hang.ts";
import { type Packed, type Project, pack, ROOT, runsTasks } from "./installed.ts";

let packed: Packed;
let project: Project;

beforeAll(async () => {
  packed = await pack();
  project = await packed.install();
});

afterAll(() => packed?.[Symbol.asyncDispose]());

/** The subpaths of the package that hold modules, as they are imported. */
function subpaths(): string[] {
  const { name, exports } = packed.manifest;
  const modules = Object.keys(exports).filter((path) => path !== "./package.json");
  return modules.map((path) => posix.join(name, path));
}

/** Every file of the package, with forward slashes, and its text. */
async function files(): Promise<ReadonlyMap<string, string>> {
  const entries = await readdir(project.package, { recursive: true, withFileTypes: true });
  const paths = entries
    .filter((entry) => entry.isFile())
    .map((entry) => relative(project.package, join(entry.parentPath, entry.name)));
  const texts = paths.map(async (path) => {
    const text = await readFile(join(project.package, path), "utf8");
    return [path.replaceAll("\\", "/"), text] as const;
  });
  return new Map(await Promise.all(texts));
}

const said = { code: 0, stdout: "", stderr: "" };

function leaves(value: unknown): string[] {
  return typeof value === "string" ? [value] : Object.values(value ?? {}).flatMap(leaves);
}

describe("what is in the package", () => {
  test("no large module calls import(), for which tsx would rewrite it", async () => {
    const large = [...(await files())].filter(
      ([path, text]) => /^dist\/parts\/.*\.js$/.test(path) && text.length >= 200_000,
    );
    expect(large.length).toBeGreaterThan(0);
    expect(large.filter(([, text]) => /\bimport\(/.test(text)).map(([path]) => path)).toEqual([]);
  });

  test("source maps are built, but neither they nor their comments are packed", async () => {
    expect(existsSync(join(ROOT, "dist/index.js.map"))).toBe(true);
    const mapped = [...(await files())].filter(
      ([path, text]) => path.endsWith(".map") || text.includes("sourceMappingURL"),
    );
    expect(mapped.map(([path]) => path)).toEqual([]);
  });

  test("only what users need, and all of that", async () => {
    const paths = [...(await files()).keys()];
    const top = [...new Set(paths.map((path) => path.split("/")[0]))].sort();
    const texts = ["CHANGELOG.md", "CONTRIBUTING.md", "LICENSE", "README.md", "SECURITY.md"];
    const folders = [
      "contributing",
      "dist",
      "docs",
      "examples",
      "llms.txt",
      "package.json",
      "proto",
      "skills",
    ];
    expect(top).toEqual([...texts, ...folders]);
    const compiled = /^dist\/.+\.(c?js|d\.c?ts)$|^dist\/dashboard\/page\/.+\.(html|css|svg)$/;
    expect(paths.filter((path) => path.startsWith("dist/") && !compiled.test(path))).toEqual([]);
    expect(paths.filter((path) => /\.test\.|\.spec\.[^.]+$|^dist\/test\//.test(path))).toEqual([]);
    process.stdout.write(`The package has ${(await stat(packed.tarball)).size} bytes.\n`);
  });

  test("every page finds what it links to", async () => {
    const missing: string[] = [];
    for (const [path, text] of await files()) {
      if (!path.endsWith(".md")) continue;
      for (const [, link = ""] of text.matchAll(/\]\(([^)#\s]+)[^)]*\)/g)) {
        const target = join(project.package, dirname(path), link);
        if (!/^[a-z]+:/.test(link) && !existsSync(target)) missing.push(`${path}: ${link}`);
      }
    }
    expect(missing).toEqual([]);
  });

  test("nothing tells of the place where it was made", async () => {
    const local = [resolve(ROOT), homedir(), "file://", "/tmp/"];
    for (const [path, text] of await files()) {
      for (const location of local.filter((each) => each.length > 1)) {
        expect([path, text.includes(location)]).toEqual([path, false]);
      }
    }
  });

  test("every target of the manifest is there, with types for each module", async () => {
    const { exports, bin } = packed.manifest;
    for (const [path, target] of Object.entries(exports)) {
      const targets = typeof target === "string" ? [target] : Object.values(target).flatMap(leaves);
      if (typeof target !== "string") expect(Object.keys(target)[0]).toBe("types");
      for (const each of targets) {
        expect([path, existsSync(join(project.package, each))]).toEqual([path, true]);
      }
    }
    for (const target of Object.values(bin)) {
      expect(existsSync(join(project.package, target))).toBe(true);
    }
  });

  test("every module finds what it imports", async () => {
    const all = await files();
    const missing: string[] = [];
    for (const [path, text] of all) {
      if (!/\.(js|d\.ts)$/.test(path)) continue;
      for (const [, target = ""] of text.matchAll(/(?:from |import\()"(\.[^"]+)"/g)) {
        const found = posix.join(posix.dirname(path), target);
        const declared = path.endsWith(".d.ts") ? found.replace(/\.[jt]s$/, ".d.ts") : found;
        if (!all.has(declared)) missing.push(`${path} imports ${target}`);
      }
    }
    expect(missing).toEqual([]);
  });
});

describe("what the package does", () => {
  test("every subpath is imported and required, by Node and by its door for Jest", async () => {
    const paths = JSON.stringify(subpaths());
    const doors = JSON.stringify(
      Object.values(packed.manifest.exports).flatMap((target) =>
        typeof target === "string" ? [] : [join(project.package, String(target.require))],
      ),
    );
    // Each says nothing, and lets the program end.
    for (const [kind, program] of [
      [
        "module",
        `for (const path of ${paths}) if (!Object.keys(await import(path))[0]) throw path`,
      ],
      ["commonjs", `for (const path of ${paths}) if (!Object.keys(require(path))[0]) throw path`],
      ["commonjs", `for (const path of ${doors}) if (!Object.keys(require(path))[0]) throw path`],
    ]) {
      expect(await project.node(`--input-type=${kind}`, "-e", program ?? "")).toEqual(said);
    }
  });

  test("stack traces have the names of functions", async () => {
    const program = `import { defineTask } from "etask";
      try { defineTask({ name: "" }); } catch (error) { console.log(error.stack); }`;
    const flags = ["--enable-source-maps", "--input-type=module"];
    const { stdout } = await project.node(...flags, "-e", program);
    expect(stdout).toMatch(/^ +at defineTask \(.+\/etask\/dist\/.+\.js:\d+:\d+\)$/m);
  });

  test("what no subpath names cannot be imported", async () => {
    const program = 'await import("etask/dist/app.js").catch((error) => console.log(error.code))';
    const { stdout } = await project.node("--input-type=module", "-e", program);
    expect(stdout).toBe("ERR_PACKAGE_PATH_NOT_EXPORTED\n");
  });

  test("a clone that is linked before it is built says what to do", async () => {
    const clone = join(project.folder, "clone");
    for (const path of ["package.json", "scripts"]) {
      await cp(join(ROOT, path), join(clone, path), { recursive: true });
    }
    const npm = { npm_command: "ci", npm_config_local_prefix: clone };
    const setup = `Object.assign(process.env, ${JSON.stringify(npm)});`;
    const prepare = `${setup} import(${JSON.stringify(join(clone, "scripts", "prepare.mjs"))})`;
    expect(await project.node("-e", prepare)).toEqual(said);
    const advice = 'etask is not built: run "npm run build" in its folder';
    const { stderr } = await project.node("-e", `require(${JSON.stringify(clone)})`);
    expect(stderr).toContain(`${advice}' imported from ${clone}`);
    expect(await project.node(join(clone, packed.manifest.bin.etask ?? ""))).toEqual({
      code: 1,
      stdout: "",
      stderr: `${advice}\n`,
    });
  });

  test("the command runs from node_modules/.bin", async () => {
    const command = join(project.folder, "node_modules", ".bin", "etask");
    const { code, stdout, stderr } = await project.node(command, "--help");
    expect({ code, stderr }).toEqual({ code: 0, stderr: "" });
    expect(stdout).toMatch(/^Usage: etask /);
    const version = await project.node(command, "--version");
    expect(version).toEqual({ ...said, stdout: `${packed.manifest.version}\n` });
    expect((await stat(command)).mode & 0o111).toBe(0o111);
  });

  test("tasks run on an embedded store where nothing but LMDB, ULID and croner is installed", async () => {
    const lean = await packed.install(["lmdb", "ulid", "croner"]);
    await writeFile(join(lean.folder, "program.mjs"), runsTasks("embedded:./store"));
    expect(await lean.node("program.mjs")).toEqual({ ...said, stdout: '["embedded",84]\n' });
  });

  test("a store on PostgreSQL says how to install pg", async () => {
    const lean = await packed.install(["ulid", "croner"]);
    await writeFile(join(lean.folder, "program.mjs"), runsTasks("postgres://127.0.0.1:1/shop"));
    const { code, stderr } = await lean.node("program.mjs");
    expect([code, stderr]).toEqual([1, expect.stringContaining("Run: npm install pg")]);
  });

  test("tasks run in memory where nothing but ULID and croner is installed", async () => {
    const leanest = await packed.install(["ulid", "croner"]);
    await writeFile(join(leanest.folder, "program.mjs"), runsTasks("memory:"));
    expect(await leanest.node("program.mjs")).toEqual({ ...said, stdout: '["memory",84]\n' });
  });

  test("tasks run in a CommonJS program, for which tsx compiles etask to CommonJS", async () => {
    const [imports, ...program] = runsTasks("embedded:./store-2").trim().split("\n");
    const text = [imports, "async function main() {", ...program, "}", "main();"].join("\n");
    // A package that does not say what it is, is CommonJS.
    await writeFile(join(project.folder, "package.json"), "{}");
    await writeFile(join(project.folder, "program.ts"), text);
    const outcome = await project.node(join("node_modules", ".bin", "tsx"), "program.ts");
    expect(outcome).toEqual({ ...said, stdout: '["embedded",84]\n' });
  });

  test("an embedded store loads no protobuf, an etcd store no LMDB, and neither of them grpc-js", async () => {
    const loaded = async (store: string) => {
      const hook = join(project.folder, "record.mjs");
      await writeFile(hook, RECORDER);
      await writeFile(join(project.folder, "open.mjs"), opens(store));
      const { stdout, stderr } = await project.node("--import", hook, "open.mjs");
      expect(stderr).toBe("");
      return ["@grpc/grpc-js", "protobufjs", "lmdb"].filter((name) =>
        stdout.includes(`/node_modules/${name}/`),
      );
    };
    expect(await loaded("embedded:./store")).toEqual(["lmdb"]);
    expect(await loaded("etcd://127.0.0.1:1?")).toEqual(["protobufjs"]);
    expect(await loaded("memory:")).toEqual([]);
  });
});

/** Opens a store, or tries to, and prints which modules were loaded for it. */
function opens(store: string): string {
  return `
    import { createRequire } from "node:module";
    import { openStore } from "etask";
    const opening = openStore("${store}").then((store) => store.close(), () => {});
    await Promise.race([opening, new Promise((resolve) => setTimeout(resolve, 2_000))]);
    console.log(Object.keys(createRequire(import.meta.url).cache).join("\\n"));
    process.exit();
  `;
}

/** Prints what is imported. */
const RECORDER = `
  import { writeSync } from "node:fs";
  import { registerHooks } from "node:module";
  registerHooks({
    load(url, context, next) {
      writeSync(1, url + "\\n");
      return next(url, context);
    },
  });
`;

describe("what etask init writes", () => {
  const commonJs = { "package.json": '{ "type": "commonjs" }' };
  const compiled = (more: object) => {
    const compilerOptions = { module: "nodenext", types: ["node"], skipLibCheck: true, ...more };
    return { ...commonJs, "tsconfig.json": JSON.stringify({ compilerOptions }) };
  };
  const tsc = join(ROOT, "node_modules", "typescript", "bin", "tsc");

  test.each([
    ["an empty folder", "node", {}],
    ["a new package of npm", "node", commonJs],
    ["a CommonJS project", "node", { ...commonJs, "index.ts": "export enum Size { Big }" }],
    ["a project that imports ts", "node", compiled({ rewriteRelativeImportExtensions: true })],
    ["a project that imports js", "tsx", compiled({})],
  ])("in %s, it compiles, and runs with %s as it says", async (name, runner, files) => {
    const folder = join(project.folder, name.replaceAll(" ", "-"));
    await mkdir(folder);
    for (const [path, text] of Object.entries(files)) await writeFile(join(folder, path), text);
    await linkTypes();
    const command = join(project.folder, "node_modules", ".bin", "etask");
    const { next } = JSON.parse((await project.node(command, "init", folder, "--json")).stdout);
    expect(next).toHaveLength(2);
    const worker = spawn(next[0], { cwd: folder, shell: true, detached: true, stdio: "ignore" });
    try {
      const { stdout, stderr } = await promisify(exec)(next[1], { cwd: folder, timeout: HANG_MS });
      expect(stdout).toContain(`> ${runner} `);
      expect(stderr).not.toMatch(/Warning/);
      expect(stdout).toMatch(/^\n> producer\n> .+\n\nenqueued as \w+\nHello, World!\n$/);
    } finally {
      process.kill(-(worker.pid ?? 0), "SIGKILL");
    }
    expect(await project.node(tsc, "--noEmit", "-p", folder)).toEqual(said);
  });

  test("in a new project, the compiler refuses what node cannot run", async () => {
    const folder = join(project.folder, "an-empty-folder");
    await writeFile(join(folder, "enum.ts"), "export enum Size { Big }");
    await writeFile(join(folder, "type.ts"), 'import { TaskView } from "etask";');
    const { stdout } = await project.node(tsc, "-p", folder);
    expect(stdout).toMatch(/enum.ts.*erasableSyntaxOnly/);
    expect(stdout).toMatch(/type.ts.*verbatimModuleSyntax/);
  });
});

/** As npm does, because packages that etask depends on depend on them. */
async function linkTypes(): Promise<void> {
  const types = join(project.folder, "node_modules", "@types");
  if (existsSync(types)) return;
  await symlink(join(ROOT, "node_modules", "@types"), types);
}

describe("the types of the package", () => {
  const consumer = `
    import { createApp, BaseTask, defineTask, isEtaskError, type TaskView } from "etask";
    import { openEtcdStore, type EtcdOptions } from "etask/store/etcd";
    import { openEmbeddedStore } from "etask/store/embedded";
    import { postgresStore } from "etask/store/postgres";
    import { createSeededRandom, createVirtualClock, openMemoryStore, storeCases } from "etask/testing";

    const format = defineTask({
      name: "disk.format",
      retry: { attempts: 5, backoff: "exponential" },
      async run({ device }: { device: string }, ctx) {
        ctx.progress(50, { device });
        return { device, seconds: 12 };
      },
    });
    class Wipe extends BaseTask<{ device: string }, number> {
      readonly name = "disk.wipe";
      run({ device }: { device: string }): number {
        return device.length;
      }
    }
    const clock = createVirtualClock();
    const random = createSeededRandom(1);
    export async function main(): Promise<TaskView> {
      const store = openMemoryStore({ clock });
      const app = await createApp({ store, tasks: [format, new Wipe()], clock, random });
      const handle = await format.delay({ device: "/dev/sdb" }, { priority: 9 });
      const seconds: number = (await handle.result({ timeout: "5s" })).seconds;
      const bytes: number = await (await new Wipe().delay({ device: "a" })).result();
      // @ts-expect-error The input has another type.
      await format.delay({ device: 7 });
      // @ts-expect-error There is no such option.
      await format.delay({ device: "a" }, { prioriti: 9 });
      await app.close();
      return seconds > bytes ? handle.state() : clock.until(handle.state());
    }
    export const open = () => createApp({ store: postgresStore({ password: ({ user }) => user }) });
    export const options: EtcdOptions = { endpoints: [{ host: "h", port: 2379 }] };
    export { isEtaskError, openEmbeddedStore, openEtcdStore, storeCases };
  `;

  test.each([
    ["strict", {}],
    ["stricter", { exactOptionalPropertyTypes: true, noUncheckedIndexedAccess: true }],
    ["bundler", { module: "ESNext", moduleResolution: "Bundler" }],
    ["with its libraries checked", { skipLibCheck: false }],
    ["from CommonJS", { module: "CommonJS" }, "cts"],
    ["from CommonJS in Node's old way", { module: "Node16", skipLibCheck: false }, "cts"],
  ])("fit a consumer's program: %s", async (name, more, ending = "mts") => {
    const folder = join(project.folder, name.replaceAll(" ", "-"));
    await mkdir(folder);
    await linkTypes();
    await writeFile(join(folder, `consumer.${ending}`), consumer);
    const compilerOptions = {
      ...{ module: "NodeNext", target: "ES2023", lib: ["ES2023", "ESNext.Disposable"] },
      ...{ strict: true, noEmit: true, skipLibCheck: true, types: ["node"] },
      ...more,
    };
    const config = { compilerOptions, files: [`consumer.${ending}`] };
    await writeFile(join(folder, "tsconfig.json"), JSON.stringify(config));
    const tsc = join(ROOT, "node_modules", "typescript", "bin", "tsc");
    expect(await project.node(tsc, "-p", folder)).toEqual(said);
  });
});
