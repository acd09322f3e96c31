/** undici declares only its main file. `undici-parts.ts` has the types of the files that we use. */
declare module "undici/lib/*";
