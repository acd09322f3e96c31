import { expect, test } from "vitest";
import { createApp, defineTask, BaseTask as Task } from "../../../src/index.ts";
import { RpcTask as TypedRpcTask } from "../../../src/kinds/rpc/rpc-task-class.ts";
import { runHandler } from "../../../src/testing/run-handler.ts";
import { noteMistakes } from "../../support/mistakes.ts";
import { createWorld } from "../../support/world.ts";

/** The classes as plain JavaScript sees them. */
type Untyped = new (...options: unknown[]) => object;
const BaseTask = Task as unknown as Untyped;
const RpcTask = TypedRpcTask as unknown as Untyped;
const RETRY = { attempts: 3 };
const CALL = { agent: "n7", method: "trim" };

class Job extends BaseTask {
  name = "job";
  run(): unknown {
    return 1;
  }
}
class Static extends BaseTask {
  name = "job";
  run = () => 1;
  static retry = RETRY;
}
class Guessed extends BaseTask {
  name = "job";
  run = () => 1;
  retries = 3;
  concurrency = 1;
  cron = "0 3 * * *";
  onFailure() {}
}
class Celery extends BaseTask {
  name = "job";
  run = () => 1;
  max_retries = 3;
  on_success() {}
}
class Grouped extends BaseTask {
  name = "job";
  run = () => 1;
  options = { retry: RETRY };
  static defaultJobOptions = { attempts: 3 };
}
class Getter extends BaseTask {
  name = "job";
  run = () => 1;
  get retry() {
    return RETRY;
  }
}
class Method extends BaseTask {
  name = "job";
  run = () => 1;
  unique() {
    return "key";
  }
}
class Passed extends BaseTask {
  name = "job";
  run = () => 1;
  constructor() {
    super({ retry: RETRY });
  }
}
class Trim extends RpcTask {
  static timeout = "1m";
  name = "trim";
  maxRetries = 2;
}

async function warningsOf(task: object): Promise<string[]> {
  using mistakes = noteMistakes();
  await using world = createWorld();
  await world.app([task as Task]);
  return mistakes.seen.map(({ warning }) => warning);
}

const matching = (patterns: RegExp[]) => patterns.map((each) => expect.stringMatching(each));

test.each<[string, object, RegExp[]]>([
  ["a static option", new Static(), [/Static \(.*classes\.test\.ts:\d+.*static retry.*retry = /]],
  ["a derived task's base", (new Static() as never as Task).derive({}), [/static retry/]],
  [
    "other names",
    new Guessed(),
    [/retries.*attempts: 5/, /concurrency.*running: 5/, /cron.*defineSchedule/, /Use onFailed/],
  ],
  ["a name from Celery", new Celery(), [/max_retries.*attempts: 5/, /on_success.*end of run/]],
  ["a group of options", new Grouped(), [/options\.retry is/, /defaultJobOptions\.attempts is/]],
  ["an RpcTask", new Trim(CALL), [/static timeout/, /maxRetries.*attempts: 5/]],
])("classes: %s only warns", async (_what, task, expected) => {
  expect(await warningsOf(task)).toEqual(matching(expected));
});

test.each<[string, object, RegExp]>([
  ["a getter", new Getter(), /getter or method retry is ignored.*retry = /],
  ["a method", new Method(), /getter or method unique is ignored/],
  ["an option for super", new Passed(), /super\(\{ retry \}\) is ignored.*retry = /],
])("classes: %s is refused", async (_what, given, text) => {
  const task = given as Task<void>;
  expect([task.retry, task.unique]).toEqual([undefined, undefined]);
  await expect(createApp({ store: "memory:", tasks: [task] })).rejects.toThrow(text);
  await expect(runHandler(task)).rejects.toThrow(text);
});

test("classes: members that the class uses, and real options, raise no warning", async () => {
  class Right extends BaseTask {
    name = "job";
    static timeout = 5;
    static retry = RETRY;
    retry = Right.retry;
    strict = "the user's own";
    replay = "once more";
    options = { width: 100 };
    concurrency = 2;
    retries = 1;
    constructor(options: object) {
      super(options);
      Object.assign(this, options);
    }
    run() {
      const { retries } = this;
      return [retries, this.concurrency, Right.timeout, this.onFailure()];
    }
    onFailure() {}
    onFailed() {}
    delay() {}
    schedule() {}
    repeat = () => {};
    static every() {}
  }
  expect(await warningsOf(new Right({ queue: "mail", db: {} }))).toEqual([]);
});

test("classes: the getters of a constructor's argument are not called", async () => {
  const container = {
    get queue(): never {
      throw new Error("No request is in scope.");
    },
  };
  expect(await warningsOf(new Job(container))).toEqual([]);
});

test("classes: a class itself, or one without run, is refused with advice", async () => {
  class Idle extends BaseTask {
    name = "idle";
  }
  for (const [task, advice] of [
    [Job, "Pass an instance: new Job()."],
    [new Idle(), "The class Idle has no handler. Add the method run(input, ctx)."],
  ] as [never, string][]) {
    await expect(createApp({ store: "memory:", tasks: [task] })).rejects.toThrow(advice);
    await expect(runHandler(task)).rejects.toThrow(advice);
  }
  expect(() => new Trim({ ...CALL, retry: RETRY })).toThrow("Write it as a field of the class.");
  expect(() => defineTask({ name: "t", run() {}, onFailure() {} } as never)).toThrow("onFailed.");
});

test("classes: runHandler refuses a definition that createApp refuses", async () => {
  const invalid = Object.assign(new Job(), { retry: 3 }) as never;
  await expect(runHandler(invalid)).rejects.toThrow("attempts: 3");
});
