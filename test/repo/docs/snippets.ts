/** Finds the inline code of the manual that uses etask's objects, and makes it a program. */
import type { Page } from "./pages.ts";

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
export function programOf(snippets: readonly Snippet[]) {
  const lines = snippets.map((snippet) => `(async () => { ${statementOf(snippet)}; });`);
  return {
    text: [...PRELUDE, ...lines].join("\n"),
    snippetAt: (line: number): Snippet | undefined => snippets[line - 1 - PRELUDE.length],
  };
}
