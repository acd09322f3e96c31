/** Loaded before each program of the run, so that none of them outlives it. */
process.once("disconnect", () => process.kill(process.pid, "SIGKILL"));
process.channel?.unref();
