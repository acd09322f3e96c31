/** The decoders of the records of processes are beside their tables. */
export * from "./member-records.ts";
