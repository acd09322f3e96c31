/** The path of a Chromium. Throws `MissingProgram` if there is none. */
export function requireBrowser(): string;
/** The path of a Chromium, which is installed if missing. */
export function ensureBrowser(): Promise<string>;
