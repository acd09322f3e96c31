/** Each public name of BullMQ 5 and 6 exists on the layer, or is refused there by name. */
import { EventEmitter } from "node:events";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { describe, expect, test } from "vitest";
import * as layer from "../../../src/bullmq/index.ts";
import { ROOT } from "../../repo/tidy/files.ts";
import { importBullMq, PACKAGES, VERSIONS } from "./judge/real-bullmq.ts";
import { open } from "./quick.ts";

const require = createRequire(join(ROOT, "bench/peers/packages/package.json"));

/** The files that declare each class and its bases. */
const DECLARED_IN = {
  Queue: ["queue", "queue-getters", "queue-base"],
  Worker: ["worker", "queue-base"],
  QueueEvents: ["queue-events", "queue-base"],
  Job: ["job"],
};
const HIDDEN = /^ {4}(?:private|protected) (?:static |get |set )*(\w+)/gm;

/** The members that the types of a class mark as private or protected. */
function hiddenIn(peer: string, files: readonly string[]): string[] {
  const folder = join(dirname(require.resolve(peer)), "../esm/classes");
  const types = files.map((file) => readFileSync(join(folder, `${file}.d.ts`), "utf8")).join();
  return [...types.matchAll(HIDDEN)].map(([, name = ""]) => name);
}

/** The own and inherited members of a class or a prototype, and whether each is a method. */
function membersOf(owner: object): [string, boolean][] {
  if ([Object.prototype, Function.prototype, EventEmitter, EventEmitter.prototype].includes(owner))
    return [];
  const own = Object.entries(Object.getOwnPropertyDescriptors(owner));
  const kinds = own.map(([name, { value }]): [string, boolean] => [
    name,
    value instanceof Function,
  ]);
  return [...kinds, ...membersOf(Object.getPrototypeOf(owner))];
}

/** "refused" if `use` fails with our error for `name`, and otherwise what it has done. */
async function outcomeOf(name: string, use: () => unknown): Promise<string> {
  try {
    return (await use()) === undefined ? "is undefined" : "has a value";
  } catch (error) {
    const refusal = new RegExp(`^InvalidOptionsError: .* does not support (\\w+\\.)?${name}\\. `);
    return refusal.test(String(error)) ? "refused" : String(error);
  }
}

/** What is wrong with a member of the layer, if anything. */
async function faultOfMember(owner: object, name: string, isMethod: boolean) {
  const read = () => Object(owner)[name];
  if (isMethod && typeof read() !== "function") return "is no method";
  // Only a stand-in lacks a name of its own. The other methods have their own tests.
  if (isMethod && read().name !== "") return undefined;
  const outcome = await outcomeOf(name, isMethod ? () => read().call(owner) : read);
  return outcome === "refused" || (outcome === "has a value" && !isMethod) ? undefined : outcome;
}

/** What is wrong with an export of the layer, if anything. */
async function faultOfExport(name: string, real: unknown) {
  const ours = Object(layer)[name];
  if (!Object.hasOwn(layer, name) || Object(layer.default)[name] !== ours) return "is missing";
  if (typeof real === "function") return typeof ours === "function" ? undefined : "is no function";
  if (typeof ours !== "function") {
    expect(real, name).toEqual(typeof ours === "object" ? expect.objectContaining(ours) : ours);
    return undefined;
  }
  const [member = "test"] = Object.keys(Object(real)).filter((key) => /^[a-z]/i.test(key));
  const outcome = await outcomeOf(name, () =>
    typeof real === "object" ? ours[member] : `${ours}`,
  );
  return outcome === "refused" ? undefined : outcome;
}

describe.each(VERSIONS)("BullMQ %i", (version) => {
  test.each(Object.entries(DECLARED_IN))("the public members of %s", async (kind, files) => {
    const real = Object(await importBullMq(version))[kind];
    const { queue, work, events } = await open();
    const instances = {
      Job: await queue.add("a", {}),
      Queue: queue,
      Worker: work(async () => {}, { autorun: false }),
      QueueEvents: events(),
    };
    const hidden = hiddenIn(PACKAGES[version], files);
    const faults: Record<string, string | undefined> = {};
    for (const [theirs, ours] of [
      [real, Object(layer)[kind]],
      [real.prototype, Object(instances)[kind]],
    ]) {
      for (const [name, isMethod] of membersOf(theirs)) {
        if (hidden.includes(name)) continue;
        faults[name] = await faultOfMember(ours, name, isMethod);
      }
    }
    expect(Object.keys(faults)).toContain(kind === "Job" ? "getState" : "close");
    expect(faults).toEqual({});
  });

  test("the exports of the package", async () => {
    await importBullMq(version);
    const faults: Record<string, string | undefined> = {};
    for (const [name, real] of Object.entries(require(PACKAGES[version]))) {
      faults[name] = await faultOfExport(name, real);
    }
    expect(Object.keys(faults)).toContain("Queue");
    expect(faults).toEqual({});
  });
});
