/** The guide's way to get alerts, in a process of its own, because `useApp` is process-wide. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { ROOT, textOf } from "../../repo/tidy/files.ts";

const EXAMPLE = /\/\/ alerts\.ts\n(.*?)```/s.exec(textOf("docs/guides/from-bullmq.md"))?.[1];
const ADD_LARGE = `
  const queue = new Queue("mail");
  const { id } = await queue.add("large", "x".repeat(2_000_000));
  console.log((await (await app).tasks.why("bull-mail." + id)).label);
  await queue.close();
  await app.close();`;

test.each([
  ["first", "", 0],
  ["late", 'const early = new Queue("early"); await early.count(); await early.close();', 1],
])(
  "bullmq: the guide's app takes large jobs, and warns once if late: %s",
  async (_, before, count) => {
    const source = `import { Queue } from "etask/bullmq"; ${before}\n${EXAMPLE} useApp(app); ${ADD_LARGE}`;
    const { stdout, stderr } = await promisify(execFile)(
      process.execPath,
      ["--input-type=module", "--eval", source],
      { cwd: ROOT, env: { ETASK_STORE: "memory:" } },
    );
    expect(stdout).toBe("large\n");
    expect(stderr.split("useApp was called after")).toHaveLength(count + 1);
  },
);
