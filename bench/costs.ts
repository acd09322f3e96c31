/**
 * `npm run bench -- costs`: what each step of a task costs the store, counted in virtual time, so
 * the same on every machine. test/system/cost/bounds.ts says what it may cost; CI checks that.
 */
import { grown } from "../test/system/cost/bounds.ts";
import { measureCosts } from "../test/system/cost/measure-costs.ts";

const costs = await measureCosts();
console.table(costs);
for (const line of grown(costs)) console.log(line);
