// Finds a browser for the tests of the dashboard, and installs one where permitted.
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { hasPackages, installPackages, MissingProgram, reasonOf } from "./debian.mjs";

const NAMES = ["chromium", "chromium-browser", "google-chrome-stable", "google-chrome"];
/** Where a Mac has it. */
const CHROME = "/Applications/Google Chrome.app/Contents/MacOS/Google Chrome";

/** The path of a Chromium: `ETASK_CHROMIUM`, one in PATH, or a Mac's Chrome; or `undefined`. */
function findBrowser() {
  if (process.env.ETASK_CHROMIUM) return process.env.ETASK_CHROMIUM;
  const folders = (process.env.PATH ?? "").split(delimiter);
  const locations = folders.flatMap((folder) => NAMES.map((name) => join(folder, name)));
  return [...locations, CHROME].find(existsSync);
}

/** The same, but throws `MissingProgram` if there is none. */
export function requireBrowser() {
  const found = findBrowser();
  if (found) return found;
  const how = hasPackages() ? "apt-get install chromium" : "install Chrome or Chromium";
  throw new MissingProgram("chromium", `a browser is missing; ${how}`);
}

/**
 * The same, but installs Debian's package if there is none. It has many dependencies, so that
 * requires root.
 *
 * @throws Error saying what to do.
 */
export async function ensureBrowser() {
  const found = findBrowser();
  if (found) return found;
  try {
    await installPackages(["chromium"]);
  } catch (error) {
    throw new Error(
      "There is no Chromium here and it could not be installed. Install it (apt install chromium), " +
        `or put its path into ETASK_CHROMIUM.\n${reasonOf(error)}`,
    );
  }
  return findBrowser();
}
