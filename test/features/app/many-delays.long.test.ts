import { expect, test } from "vitest";
import { compiledProgram } from "../../support/compiled-program.ts";
import { openFolder, Program } from "../../support/program.ts";

test.each([
  [128, "open"],
  [128, "opening"],
  [256, "open"],
])(
  "100,000 calls at once get an answer in a heap of %i MiB, if the app is %s",
  async (mib, when) => {
    await using folder = await openFolder();
    const path = compiledProgram(new URL("./many-delays-program.ts", import.meta.url));
    const args = [`--max-old-space-size=${mib}`, path, `embedded:${folder.path}/store`, when];
    await using program = new Program(args);
    const [report] = await program.line(/^\{.*/);
    expect(JSON.parse(report)).toEqual({
      codes: ["ok", "STORE_BUSY"],
      inList: 3_000,
      later: "created",
    });
    expect(await program.ended).toBe(0);
  },
);
