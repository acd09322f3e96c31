import { existsSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { Refusal } from "../../scripts/setup.mjs";
import type { Contender, ProgramCommand } from "./contender.ts";
import { nodeProgram } from "./node-program.ts";

/**
 * Follows each contender of etask by the same one from the checkout in `folder`, if there is one.
 * Only the client is that checkout's; the program around it is ours, so both are measured alike.
 *
 * @throws Refusal unless that checkout is built.
 */
export function withBase<Each extends Contender>(
  contenders: readonly Each[],
  folder: string | undefined,
): readonly Each[] {
  if (folder === undefined) return contenders;
  const checkout = resolve(folder);
  if (!existsSync(join(checkout, "dist/index.js"))) {
    throw new Refusal(`--base needs a built checkout. Run npm ci && npm run build in ${checkout}.`);
  }
  const { version } = JSON.parse(readFileSync(join(checkout, "package.json"), "utf8"));
  const baseOf = (own: Each, program: ProgramCommand): Each => ({
    ...own,
    name: `${own.name}-base`,
    title: `${own.title} (base, ${version})`,
    program: { ...program, args: [...program.args, checkout] },
    checkout,
  });
  return contenders.flatMap((each) => {
    if (each.name === "bullmq-layer") return [each, baseOf(each, each.program)];
    return each.name.startsWith("etask-") ? [each, baseOf(each, nodeProgram("etask"))] : [each];
  });
}
