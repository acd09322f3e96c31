/** A class may have helpers and fields of any name that the manual does not give to `BaseTask`. */
import { expect, expectTypeOf, test } from "vitest";
import { chain } from "../../../src/canvas/index.ts";
import {
  BaseTask,
  batched,
  createApp,
  declareTask,
  defineSchedule,
  defineTask,
  type RegisteredTask,
  type TaskContext,
  type TaskOptions,
} from "../../../src/index.ts";
import { commandTask } from "../../../src/kinds/command/index.ts";
import { httpTask } from "../../../src/kinds/http/index.ts";
import { RpcTask, rpcTask } from "../../../src/kinds/rpc/index.ts";
import { TASK_OPTIONS } from "../../../src/task/define/option-table.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";

/** Add no internal member here. Give it a symbol in `task/define/internal-members.ts`. */
const DOCUMENTED = [
  "name",
  "input",
  "run",
  "mapError",
  "methods",
  "derive",
  "delay",
  "delayMany",
  "signalOrStart",
  "handle",
] as const;

function undocumented(names: Iterable<string>): string[] {
  const known = [...DOCUMENTED, ...TASK_OPTIONS, ...Object.getOwnPropertyNames(Object.prototype)];
  return [...new Set(names)].filter((name) => !known.includes(name));
}

function membersOf(object: object | null): string[] {
  if (object === null) return [];
  return [...Object.getOwnPropertyNames(object), ...membersOf(Object.getPrototypeOf(object))];
}

class Shout extends BaseTask<string, string> {
  readonly name: string = "shout";
  run(text: string, ctx: TaskContext): Promise<string> {
    return ctx.step("shout", () => text.toUpperCase());
  }
}

/** Calls the task in each way, and expects the result of {@link Shout}. */
async function callEachWay(task: Shout): Promise<void> {
  const derived = task.derive({ name: "derived" });
  const parent = defineTask({
    name: "parent",
    run: async (_: undefined, ctx) => {
      const first = await ctx.run(task, "a");
      const others = await ctx.map(task, ["b"]);
      return [first, ...(await others.toArray())];
    },
  });
  const schedules = [defineSchedule({ name: "hourly", task, input: "c", every: "1h" })];
  await using t = await testApp({ tasks: [task, derived, parent], schedules });
  const handle = await task.delay("d", { unique: "key" });
  expect(await t.until(handle.result())).toBe("D");
  expect(await t.run(parent, undefined)).toEqual(["A", "B"]);
  expect(await t.run(task, "e")).toBe("E");
  expect(await t.run(derived, "f")).toBe("F");
  expect(await t.run(chain(task, task), "g")).toBe("G");
  expect(await runHandler(task, "h")).toBe("H");
}

const LIKELY_NAMES = `wrap batch claimScope canvasParts callsAgent agentOf programStop
  onlyRunsProgram isDeclaration declaration bind origin`.split(/\s+/);

test.for(LIKELY_NAMES)("classes: a method or field named %s changes nothing", async (name) => {
  const helper = () => {
    throw new Error(`etask has called ${name}.`);
  };
  const prototype = Object.create(Shout.prototype, { [name]: { value: helper } });
  const withMethod = Object.setPrototypeOf(new Shout(), prototype);
  await callEachWay(withMethod);
  expect(Reflect.get(withMethod, name)).toBe(helper);
  await callEachWay(Object.assign(new Shout(), { [name]: 100 }));
});

test("classes: etask looks for no member that the manual does not name", async () => {
  const sought: PropertyKey[] = [];
  const spy = new Proxy(Shout.prototype, {
    get(target, key, receiver) {
      sought.push(key);
      return Reflect.get(target, key, receiver);
    },
    has(target, key) {
      sought.push(key);
      return key in target;
    },
  });
  await callEachWay(Object.setPrototypeOf(new Shout(), spy));
  expect(sought).toContain("mapError");
  expect(undocumented(sought.filter((key) => typeof key === "string"))).toEqual([]);
});

test("classes: no kind of task has a member that the manual does not name", () => {
  class Trim extends RpcTask {
    readonly name = "trim";
  }
  const declared = declareTask({ name: "a" });
  const tasks = [
    new Shout(),
    new Trim({ agent: "n7", method: "trim" }),
    declared,
    declared.implement({ run() {} }),
    batched({ name: "a" }, { size: 2 }, () => []),
    chain(new Shout(), new Shout()),
    commandTask({ name: "a", command: "true" }),
    httpTask({ name: "a", url: "https://example.com/" }),
    rpcTask({ name: "a", agent: "n7", method: "trim" }),
  ] as BaseTask[];
  const all = [...tasks, ...tasks.map((task) => task.derive({ name: "b" }))];
  expect(undocumented(all.flatMap(membersOf))).toEqual(["implement"]);

  type Documented = (typeof DOCUMENTED)[number] | keyof TaskOptions | symbol;
  expectTypeOf<Exclude<keyof RegisteredTask | keyof BaseTask, Documented>>().toBeNever();
  expectTypeOf<{ name: string; run(): void }>().not.toExtend<RegisteredTask>();
});

test("classes: a task whose internal members are missing is refused with the reason", async () => {
  const foreign = { name: "a", run() {}, delay() {}, delayMany() {} };
  await expect(createApp({ store: "memory:", tasks: [foreign] })).rejects.toThrow("npm ls etask");
});
