import type * as Lmdb from "lmdb";
import { library } from "../../base/package-folder.ts";
import { insideExitGate } from "./exit-gate.ts";

/**
 * LMDB's native binding. It is loaded at run time instead of being imported, because bundlers would
 * include only its JavaScript. `insideExitGate` keeps the process from exiting during the load.
 */
export const lmdb = insideExitGate(() => library("lmdb")) as typeof Lmdb;
