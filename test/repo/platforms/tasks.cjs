// The tasks of on-windows.mjs. In CommonJS, stack frames have paths with a drive instead of URLs.
const { once } = require("node:events");
const { writeFileSync } = require("node:fs");
const { defineTask } = require("../../../dist/index.js");

exports.double = defineTask({ name: "double", isolate: "thread", run: (n) => 2 * n });

exports.block = defineTask({
  name: "block",
  isolate: "process",
  run(pidFile) {
    writeFileSync(pidFile, String(process.pid));
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
  },
});

exports.wait = defineTask({
  name: "wait",
  async run(_input, ctx) {
    ctx.signal.addEventListener("abort", () => writeFileSync("aborted", ""));
    writeFileSync("begun", "");
    await once(ctx.signal, "abort");
  },
});
