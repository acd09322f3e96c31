/** The decoders of the records of limits are beside their tables. */
export * from "./limit-record.ts";
