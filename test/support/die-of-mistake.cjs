// Preloaded into programs that must have no mistake: the first warning kills the process. It works
// with `logger: false`, in threads, and under test runners that replace `process.exit`.
const { subscribe } = require("node:diagnostics_channel");
const { writeSync } = require("node:fs");

subscribe("etask:code:mistake", (mistake) => {
  writeSync(2, `A warning for correct code: ${JSON.stringify(mistake)}\n`);
  process.kill(process.pid, "SIGKILL");
});
