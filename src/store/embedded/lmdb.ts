import type * as Lmdb from "lmdb";
import { library } from "../../base/package-folder.ts";
import { insideExitGate } from "./exit-gate.ts";

/** LMDB's native binding. Not imported, because bundlers would include only its JavaScript. */
export const lmdb = insideExitGate(() => library("lmdb")) as typeof Lmdb;
