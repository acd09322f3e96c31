import { InvalidOptionsError } from "./errors.ts";

const NODE_MIN = 26;

/**
 * npm only warns of `engines`, and an older Node would fail later, without naming the cause.
 *
 * @throws InvalidOptionsError (`INVALID_OPTIONS`) on a Node that is too old.
 */
export function requireCurrentNode(): void {
  const { node } = process.versions;
  if (Number.parseInt(node, 10) >= NODE_MIN) return;
  throw new InvalidOptionsError(
    `etask needs Node ${NODE_MIN} or newer, but this is Node ${node}. Install a current release ` +
      "from https://nodejs.org.",
  );
}
