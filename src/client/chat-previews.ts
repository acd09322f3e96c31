/**
 * Shows the text that a tool's child task streams as a preliminary output of its tool call.
 *
 * A chat's workflow runs each such child as one of its steps. It announces which call a step
 * serves, and the child's text arrives under the name of that step, in either order. The text comes
 * in groups, one for each try, and a retry discards its group.
 */

type Preview = { type: string; toolCallId: unknown; output: string; preliminary: true };

/** The methods that return previews give the chunks to send to the AI SDK: none or one per call. */
export class ToolPreviews {
  /** Has only the calls that still wait for their child. */
  readonly #callOfStep = new Map<string, unknown>();
  readonly #stepOfCall = new Map<unknown, string>();
  readonly #stepOfGroup = new Map<string, string>();
  /** By step, and then by group. */
  readonly #texts = new Map<string, Map<string, string>>();

  hasCallFor(step: string): boolean {
    return this.#callOfStep.has(step);
  }

  addCall(step: string, toolCallId: unknown): Preview[] {
    this.#callOfStep.set(step, toolCallId);
    this.#stepOfCall.set(toolCallId, step);
    return this.#previewOf(step);
  }

  endCall(toolCallId: unknown): void {
    this.dropCallFor(this.#stepOfCall.get(toolCallId) ?? "");
  }

  dropCallFor(step: string): void {
    this.#callOfStep.delete(step);
  }

  addText(step: string, group: string, delta: unknown): Preview[] {
    const texts = this.#texts.get(step) ?? new Map<string, string>();
    this.#texts.set(step, texts.set(group, (texts.get(group) ?? "") + delta));
    this.#stepOfGroup.set(group, step);
    return this.#previewOf(step);
  }

  dropText(group: string): Preview[] {
    const step = this.#stepOfGroup.get(group) ?? "";
    return this.#texts.get(step)?.delete(group) ? this.#previewOf(step) : [];
  }

  all(): Preview[] {
    return [...this.#callOfStep.keys()].flatMap((step) => this.#previewOf(step));
  }

  #previewOf(step: string): Preview[] {
    const [toolCallId, texts] = [this.#callOfStep.get(step), this.#texts.get(step)];
    if (toolCallId === undefined || !texts) return [];
    const output = [...texts.values()].join("");
    return [{ type: "tool-output-available", toolCallId, output, preliminary: true }];
  }
}
