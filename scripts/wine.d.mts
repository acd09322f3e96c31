/** The path of a `node.exe` for the `wine` in PATH. Throws `MissingProgram` if either is missing. */
export function findWindowsNode(): Promise<string>;
