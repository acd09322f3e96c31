import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { beforeAll, expect, test } from "vitest";
import { ROOT } from "../../../scripts/setup.mjs";
import { extent } from "../../support/extent.ts";
import { buildRelease, PREVIOUS_RELEASE } from "../../support/releases.ts";
import type { Version } from "./load-release.ts";

async function surfaceOf(folder: string): Promise<ReadonlySet<string>> {
  const args = ["--import", "tsx", "test/system/compat/surface.ts", folder];
  const options = { cwd: ROOT, maxBuffer: 2 ** 26 };
  const { stdout } = await promisify(execFile)(process.execPath, args, options);
  return new Set(stdout.split("\n"));
}

// The previous release has all the names of the earlier ones.
const EARLIER = extent<Version[]>([], ["0.4.0", "0.5.0", "0.6.0", "0.7.0", "0.8.0"]);
const RELEASES = [...EARLIER, PREVIOUS_RELEASE] as const;

let now: ReadonlySet<string>;

beforeAll(async () => {
  now = await surfaceOf(ROOT);
});

test.each(RELEASES)(
  "every export, option, flag, route and error code of %s is still there",
  async (release) => {
    const before = [...(await surfaceOf(await buildRelease(release)))];
    const samples = [
      "value etask/codec encrypt(0).keys",
      "type etask ManualRetryOptions.rerun",
      "command etask tasks retry --from",
      "http /tasks.retry.from",
      "error TASK_NOT_ENDED",
    ];
    expect(before).toEqual(expect.arrayContaining(samples));
    expect(before.filter((name) => !now.has(name))).toEqual([]);
  },
);
