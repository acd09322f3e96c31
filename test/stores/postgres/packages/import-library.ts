import { readFile, writeFile } from "node:fs/promises";
import { installIn, ROOT, run } from "../../../../scripts/setup.mjs";

// This folder is a package of its own, so that these libraries are no dependencies of etask.
const FOLDER = "test/stores/postgres/packages";
/** The schema of the generated client. A new installation removes both. */
const GENERATED_FROM = `${ROOT}/${FOLDER}/node_modules/.generated-from`;

/** Installs the libraries if they are missing, and generates Prisma's client. */
export async function ensureLibraries(): Promise<void> {
  await installIn(FOLDER, "the SQL libraries", "--ignore-scripts");
  const schema = await readFile(`${ROOT}/${FOLDER}/schema.prisma`, "utf8");
  if (schema === (await readFile(GENERATED_FROM, "utf8").catch(() => ""))) return;
  const env = { ...process.env, CHECKPOINT_DISABLE: "1" };
  const generate = ["node_modules/prisma/build/index.js", "generate", "--no-hints"];
  const code = await run(process.execPath, generate, { cwd: `${ROOT}/${FOLDER}`, env });
  if (code !== 0) throw new Error(`prisma generate ended with ${code}.`);
  await writeFile(GENERATED_FROM, schema);
}

/** Loads a package of this folder's node_modules. */
export function importLibrary(name: string) {
  return import(/* @vite-ignore */ name);
}
