/** Prints how a step ends whose async listener is refused a write, and a task with a loose pipe. */
import { runHandler, testApp } from "../../../src/testing/index.ts";
import { carelessPipe, carelessStep } from "./tasks.ts";

console.log(await runHandler(carelessStep, false).catch((error) => error.cause.code));
const t = await testApp({ tasks: [carelessStep, carelessPipe], logger: false });
for (const catches of [false, true]) {
  console.log((await t.until((await carelessStep.delay(catches)).settle())).state);
}
const piping = await carelessPipe.delay(null);
await t.clock.advance(100);
await t.until(piping.settle());
await new Promise((resolve) => setImmediate(resolve));
console.log("alive");
await t[Symbol.asyncDispose]();
