/**
 * `import "etask/env"` loads the env files that `package.json` records, as every command does. So a
 * server or script uses the same store as its workers. Variables that are set already stay.
 *
 * @module
 */
import { findProgramEnvFiles, loadRecordedEnv } from "./recorded-env.ts";

const recorded = findProgramEnvFiles(process.argv[1]);
// Warnings about the files are left to the commands, which have a terminal.
loadRecordedEnv(recorded, process.env);

/** The absolute paths of the recorded env files. Importing "etask/env" loads those that exist. */
export const ENV_FILES: readonly string[] = recorded?.paths ?? [];
