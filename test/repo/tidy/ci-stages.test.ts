import { existsSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { CORE, ONLY_FOR_RELEASE } from "../../../scripts/tests/ci-set.mjs";
import { ROOT, textOf } from "./files.ts";

test("ci: the GitHub workflow calls each stage of .ci/run, and nothing else", () => {
  const [, stages = "no stages"] = /""\) set -- (.+) ;;/.exec(textOf(".ci/run")) ?? [];
  const workflow = textOf(".github/workflows/ci.yml");
  expect(workflow).toContain(`stage: [${stages.replaceAll(" ", ", ")}]`);
  expect(workflow.match(/\brun: .*/g)).toEqual([`run: .ci/run \${{ matrix.stage }}`]);
});

test("ci: the files that ci-set.mjs names exist", () => {
  const gone = [...CORE, ...ONLY_FOR_RELEASE].filter((path) => !existsSync(join(ROOT, path)));
  expect(gone).toEqual([]);
});
