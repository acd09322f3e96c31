/** Prints how a step ends whose async listener is refused a write. */
import { runHandler, testApp } from "../../src/testing/index.ts";
import { carelessStep } from "./tasks.ts";

console.log(await runHandler(carelessStep, false).catch((error) => error.cause.code));
const t = await testApp({ tasks: [carelessStep], logger: false });
for (const catches of [false, true]) {
  console.log((await t.until((await carelessStep.delay(catches)).settle())).state);
}
await t[Symbol.asyncDispose]();
