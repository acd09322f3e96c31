/** Finds the inline code of the manual that uses etask's objects, and makes it a program. */
import { spawnSync } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { ROOT } from "../tidy/files.ts";
import type { Page } from "./pages.ts";
import { writeProject } from "./project.ts";

/** A code span in the prose of a page. */
export interface Snippet {
  readonly page: string;
  readonly text: string;
}

/** What the names in the manual's prose stand for. */
const OBJECTS: Readonly<Record<string, string>> = {
  app: "etask.App",
  ctx: "etask.TaskContext & Pick<etask.BatchContext, 'tasks'>",
  handle: "Handle",
  // Depending on the page, `task` is a definition, a handle or a task that was read.
  task: "Definition & Handle & Omit<etask.TaskView, keyof Definition | keyof Handle>",
  error: "AnyError",
  worker: "ReturnType<etask.App['createWorker']>",
  tasks: "etask.App['tasks']",
  queues: "etask.App['queues']",
  limits: "etask.App['limits']",
  schedules: "etask.App['schedules']",
  agents: "etask.App['agents']",
  agent: "Awaited<ReturnType<typeof rpc.serveAgent>>",
  call: "rpc.AgentCall",
  dashboard: "ReturnType<typeof web.createDashboard>",
  feed: "ReturnType<typeof web.createTaskFeed>",
  t: "Awaited<ReturnType<typeof testing.testApp>>",
};

/** Where the functions come from that the prose calls without an object. */
const FUNCTIONS: Readonly<Record<string, readonly string[]>> = {
  etask: ["createApp", "declareTask", "snooze", "retryAt", "again"],
  app: ["createWorker"],
  "app.tasks": ["retryMany"],
  task: ["delay", "delayMany"],
  handle: ["result", "settle", "retry", "cancel", "reschedule", "edit", "state", "watch"],
  testing: ["testApp"],
  client: ["followTask", "followTasks", "followStream", "requestCancel"],
  codec: ["encrypt"],
  http: ["responseError"],
  probe: ["serveProbe", "createProbe"],
  tracing: ["otel"],
};

/** Options that the prose shows with a value, as in `limit: { running: 1 }`. */
const OPTION =
  /^(retry|retention|limit|unique|throttle|debounce|isolate|idle|concurrency|queues): /;

const MODULES = {
  etask: "etask",
  rpc: "etask/tasks/rpc",
  http: "etask/tasks/http",
  web: "etask/dashboard",
  testing: "etask/testing",
  client: "etask/client",
  codec: "etask/codec",
  probe: "etask/probe",
  tracing: "etask/otel",
};

const PRELUDE = [
  ...Object.entries(MODULES).map(([name, path]) => `import * as ${name} from "${path}";`),
  "type Definition = ReturnType<typeof etask.defineTask<any, any>>;",
  "type Handle = etask.TaskHandle<any, any>;",
  "type Fields<Class> = Class extends new (...given: any) => Error",
  "  ? (fields: Omit<InstanceType<Class>, 'code' | 'reason'>) => void : never;",
  "type AllFields<Each> = [Each] extends [(fields: infer All) => void] ? All : never;",
  "type AnyError = AllFields<Fields<(typeof etask)[keyof typeof etask]>> &",
  "  Pick<etask.EtaskError, 'code'> & Pick<etask.CallbackClosedError, 'reason'> &",
  "  Pick<etask.TaskFailure, 'fields'>;",
  "type Options = Partial<etask.TaskDefinition<any, any, any>> & etask.WorkerOptions;",
  "declare function takeOptions(given: Options): void;",
  ...Object.entries(OBJECTS).map(([name, type]) => `declare const ${name}: ${type};`),
  ...Object.entries(FUNCTIONS).map(([owner, names]) => `const { ${names.join()} } = ${owner};`),
];

const BEGINNING = new RegExp(
  `^(?:(?:await|return|throw) |\\(await )?(?:(?:${Object.keys(OBJECTS).join("|")})\\.\\w|` +
    `(?:${Object.values(FUNCTIONS).flat().join("|")})[(<])`,
);
/** File names, and an attribute of OpenTelemetry. */
const NOT_CODE = /^(\w+\.(ts|js|json|yaml)|error\.type)$/;
/** In a page for users of another library, the first column is that library's code. */
const FIRST_CELL = /^\|[^|\n]*/gm;

/** The code spans of a page that begin with one of the names above. */
export function snippetsOf({ path, prose }: Pick<Page, "path" | "prose">): Snippet[] {
  const own = path.includes("/from-") ? prose.replaceAll(FIRST_CELL, "") : prose;
  return Array.from(own.matchAll(/`([^`]+)`/g), ([, text = ""]) => text.replaceAll(/\s+/g, " "))
    .filter((text) => (BEGINNING.test(text) || OPTION.test(text)) && !NOT_CODE.test(text))
    .map((text) => ({ page: path, text }));
}

/** Replaces the manual's shorthand, `…`, `.*` and `optional?`, by TypeScript. */
function statementOf({ text }: Snippet): string {
  const code = text
    .replace(/\.\*$/, "")
    .replaceAll(/, …(?= ?[})])/g, "")
    .replaceAll(/\{ … \}|…/g, "anything")
    .replaceAll(/(?<=\w)\?(?=,| ?[})])/g, "")
    .replaceAll(/(?<=[{,] )in(?=,| \})/g, "in: anything")
    // `{ tasks }` names an option, and says nothing about its value.
    .replaceAll(/(?<=[{,] )(\w+)(?=(?:, \w+)*(?: \}(?!\) =>)|, \w+:))/g, "$1: anything");
  return OPTION.test(code) ? `takeOptions({ ${code} })` : code;
}

/** A module with one line for each snippet, and the snippet on a line of it, counted from 1. */
function programOf(snippets: readonly Snippet[]) {
  const lines = snippets.map((snippet) => `(async () => { ${statementOf(snippet)}; });`);
  return {
    text: [...PRELUDE, ...lines].join("\n"),
    snippetAt: (line: number): Snippet | undefined => snippets[line - 1 - PRELUDE.length],
  };
}

/** A snippet may use variables that it does not declare, and parameters without a type. */
const UNDECLARED = /error TS(2304|2552|18004|7006|7031):/;
/** `delay()` names a method, and leaves out its arguments. */
const NO_ARGUMENTS = /error TS255[45]: .* but got 0\./;

/** Compiles the snippets, and returns the errors. */
export async function compileSnippets(snippets: readonly Snippet[]) {
  const program = programOf(snippets);
  await using project = await writeProject([]);
  await writeFile(join(project.folder, "snippets.mts"), program.text);
  const config = { extends: "./tsconfig.json", include: ["snippets.mts"] };
  await writeFile(join(project.folder, "snippets.json"), JSON.stringify(config));
  const tsc = [join(ROOT, "node_modules/typescript/bin/tsc"), "-p", "snippets.json"];
  const { stdout } = spawnSync(process.execPath, tsc, { cwd: project.folder, encoding: "utf8" });
  return stdout
    .split(/\n(?=\S)/)
    .filter((error) => error !== "" && !UNDECLARED.test(error) && !NO_ARGUMENTS.test(error))
    .map((error) => ({ ...program.snippetAt(Number(/\((\d+),/.exec(error)?.[1])), error }));
}
