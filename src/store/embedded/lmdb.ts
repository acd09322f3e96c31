import type * as Lmdb from "lmdb";
import { library } from "../../base/package-folder.ts";
import { insideExitGate } from "./exit-gate.ts";

/**
 * LMDB's binding, a native library. Not imported, because bundlers would include only its
 * JavaScript.
 */
export const lmdb = insideExitGate(() => library("lmdb")) as typeof Lmdb;
