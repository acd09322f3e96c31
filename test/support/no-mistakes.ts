import { fileURLToPath } from "node:url";
import { afterAll, afterEach, beforeAll, expect, vi } from "vitest";
import { noteMistakes } from "./mistakes.ts";

const PRELOAD = fileURLToPath(new URL("die-of-mistake.cjs", import.meta.url));

/** The environment in which a program, and each that it starts, dies of its first mistake. */
export const NO_MISTAKES = { NODE_OPTIONS: `--require ${JSON.stringify(PRELOAD)}` };

/** Fails a file's tests at a mistake in this process, or in one that inherits its environment. */
export function failOnMistakes(): void {
  let mistakes: ReturnType<typeof noteMistakes>;
  beforeAll(() => {
    mistakes = noteMistakes();
    const { NODE_OPTIONS = "" } = process.env;
    vi.stubEnv("NODE_OPTIONS", `${NODE_OPTIONS} ${NO_MISTAKES.NODE_OPTIONS}`);
  });
  afterEach(() => expect(mistakes.seen).toEqual([]));
  afterAll(() => {
    mistakes[Symbol.dispose]();
    vi.unstubAllEnvs();
  });
}
