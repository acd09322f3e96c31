/** The plugin with which `protoc` writes stubs for Python. */
export const GRPC_PLUGIN: string;
/** A Python that has the modules for a need. Throws `MissingProgram` if there is none. */
export function findPython(need?: "python" | "python-psycopg2" | "python-grpc"): string;
