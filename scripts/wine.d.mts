/** The path of a `node.exe` for the `wine` in PATH. It is installed if missing. */
export function findWindowsNode(): Promise<string>;
