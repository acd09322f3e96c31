import { onTestFinished, vi } from "vitest";

/** Captures warnings of the process until the test ends. The result lists their texts. */
export function captureWarnings(): () => string[] {
  const spy = vi.spyOn(process, "emitWarning").mockImplementation(() => {});
  onTestFinished(() => spy.mockRestore());
  return () => spy.mock.calls.map(([warning]) => String(warning));
}
