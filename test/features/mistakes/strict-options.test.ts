/** Options may ask for the strictness that etask always has, but not for less. */
import { expect, test } from "vitest";
import { BaseTask, createApp, declareTask, defineTask } from "../../../src/index.ts";
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { noteMistakes } from "../../support/mistakes.ts";

type Entrance = (options: object) => unknown;

const run = () => {};
const task = defineTask({ name: "order", run });
const close = (opened: AsyncDisposable) => opened[Symbol.asyncDispose]();

class Order extends BaseTask {
  readonly name = "order";
  run = run;
}

const ofApp: Entrance = async (options) => close(await createApp({ store: "memory:", ...options }));
const ofTest: Entrance = async (options) => close(await testApp({ tasks: [task], ...options }));

async function expectRefused(enter: Entrance, options: object, text: string) {
  await expect(async () => enter(options)).rejects.toMatchObject({
    code: "INVALID_OPTIONS",
    message: expect.stringMatching(`^Remove ${text}, .*run etask tasks replay`),
  });
}

test.each<[string, Entrance]>([
  ["createApp", ofApp],
  ["testApp", ofTest],
  ["runHandler", (options) => runHandler(task, undefined, options)],
])("strict options: %s takes only strict: true", async (_, enter) => {
  await enter({ strict: true });
  await expectRefused(enter, { strict: false }, "strict: false");
  await expectRefused(enter, { strict: "yes" }, 'strict: "yes"');
});

test.each<[string, Entrance]>([
  ["createApp", ofApp],
  ["testApp", ofTest],
  ["defineTask", (options) => defineTask({ name: "order", run, ...options })],
  ["derive", (options) => task.derive(options)],
  ["declareTask", (options) => declareTask({ name: "order", ...options }).implement({ run })],
  ["a class", (options) => ofApp({ tasks: [Object.assign(new Order(), options)] })],
])('strict options: %s takes only replay: "strict"', async (_, enter) => {
  using mistakes = noteMistakes();
  await enter({ replay: "strict" });
  await expectRefused(enter, { replay: "lenient" }, 'replay: "lenient"');
  expect(mistakes.seen).toEqual([]);
});

test("strict options: a class may use the name replay for something else", async () => {
  class Video extends BaseTask {
    readonly name = "video";
    replay = () => "once more";
    run = () => this.replay();
  }
  expect(await runHandler(new Video().derive({ name: "clip" }))).toBe("once more");
});
