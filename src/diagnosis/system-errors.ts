/**
 * Recognizes an operating system error in the message of a failed task. For example, both `ENOSPC:
 * write failed` and `cp: No space left on device` give `ENOSPC`. Only the code is returned, never
 * any of the message, which may be confidential.
 */
import { constants } from "node:os";

const SYSTEM_CODES = new Set([...Object.keys(constants.errno), "ENOTFOUND", "EAI_AGAIN"]);

/** How the C library words the usual errors. The Chinese texts are those of glibc's `zh_CN`. */
const TEXTS: Readonly<Record<string, readonly string[]>> = {
  ENOSPC: ["No space left on device", "设备上没有空间"],
  EDQUOT: ["Disk quota exceeded", "超出磁盘限额"],
  EROFS: ["Read-only file system", "只读文件系统"],
  EIO: ["Input/output error", "I/O error", "输入/输出错误"],
  EBUSY: ["Device or resource busy", "Resource busy", "设备或资源忙"],
  EACCES: ["Permission denied", "权限不够"],
  EPERM: ["Operation not permitted", "不允许的操作"],
  ENOENT: ["No such file or directory", "没有那个文件或目录"],
  ENOMEM: ["Cannot allocate memory", "无法分配内存"],
  ENXIO: ["No such device or address"],
  ENODEV: ["No such device"],
  EEXIST: ["File exists"],
  EFBIG: ["File too large"],
  EISDIR: ["Is a directory"],
  ENOTDIR: ["Not a directory"],
  ENOTEMPTY: ["Directory not empty"],
  EMFILE: ["Too many open files"],
  ENFILE: ["Too many open files in system"],
  ESTALE: ["Stale file handle"],
  EUCLEAN: ["Structure needs cleaning"],
  EPIPE: ["Broken pipe"],
  EADDRINUSE: ["Address already in use"],
  ECONNREFUSED: ["Connection refused"],
  ECONNRESET: ["Connection reset by peer"],
  ETIMEDOUT: ["Connection timed out"],
  EHOSTUNREACH: ["No route to host"],
  ENETUNREACH: ["Network is unreachable"],
  ENOTCONN: ["Transport endpoint is not connected"],
  ENOTFOUND: ["Name or service not known"],
  EAI_AGAIN: ["Temporary failure in name resolution"],
};

/** Maps each text to its code. The texts are in lower case, because Go programs print them so. */
const CODE_OF_TEXT = new Map(
  Object.entries(TEXTS).flatMap(([code, texts]) => texts.map((text) => [text.toLowerCase(), code])),
);

/**
 * Matches one of the texts, but only as a whole clause: after the start of a line or punctuation,
 * and before the end or punctuation. So `permission denied for table users` does not match. A
 * following `while` also ends a clause, because the ext4 tools write their errors that way.
 */
const CLAUSE = new RegExp(
  `(?<=^|[:\\]-] |[("'：])(?:${[...CODE_OF_TEXT.keys()].join("|")})(?=$|[.,:;)"']| [(@-]| while )`,
  "gim",
);

/**
 * The first error code that appears in a message, or else the code of its last known error text.
 */
export function systemErrorIn(message: string): string | undefined {
  const named = message.match(/\bE[A-Z\d_]+\b/g)?.find((word) => isSystemCode(word));
  return named ?? CODE_OF_TEXT.get(message.match(CLAUSE)?.at(-1)?.toLowerCase() ?? "");
}

function isSystemCode(word: string): boolean {
  return SYSTEM_CODES.has(word) || Object.hasOwn(TEXTS, word);
}
