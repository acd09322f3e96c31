/**
 * The tasks of the fleet. Its nodes are files in a folder, and the handlers are slow on purpose. A
 * worker can die at any point, and then its tasks run again from the start: each comment says what
 * a second run does.
 */
import { appendFile, open, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { defineTask } from "etask";

export const DISK_BYTES = 3_276_800;
export const PACKAGE_BYTES = 262_144;

const BLOCK_BYTES = 65_536;
const BLOCK_MS = 80;
const CHUNK_BYTES = 8_192;
const CHUNK_MS = 60;
const CONNECTION_BYTES = 163_840;
const BOOT_MS = 1_500;
const RECEIPT_MS = 250;

/** The folder of the fleet's files: the demo sets it in the environment of its processes. */
export function fleetPath(name: string): string {
  return join(process.env.FLEET_DIR ?? ".", name);
}

/** Formats and reboots share this limit, so that a reboot waits for the disk of its node. */
const nodeWork = { across: "node-work", key: ({ node }: { node: string }) => node, running: 1 };

/** Writes a file system to a disk. A second run writes the same blocks again. */
export const formatDisk = defineTask({
  name: "disk.format",
  limit: nodeWork,
  async run({ node, disk }: { node: string; disk: string }, ctx) {
    await using file = await open(fleetPath(`${node}-${disk}.img`), "w");
    for (let bytes = BLOCK_BYTES; bytes <= DISK_BYTES; bytes += BLOCK_BYTES) {
      await file.write(Buffer.alloc(BLOCK_BYTES, 1));
      ctx.progress((100 * bytes) / DISK_BYTES);
      await sleep(BLOCK_MS, undefined, { signal: ctx.signal });
    }
  },
});

/**
 * Downloads new software from a server that drops long connections. A second run continues the
 * download.
 */
export const upgradeNode = defineTask({
  name: "node.upgrade",
  retry: { attempts: 5, backoff: "constant", delay: "1s" },
  async run({ node }: { node: string }, ctx) {
    const path = fleetPath(`${node}-system.pkg`);
    const before = await stat(path).catch(() => ({ size: 0 }));
    for (let bytes = before.size; bytes < PACKAGE_BYTES; bytes += CHUNK_BYTES) {
      if (bytes - before.size >= CONNECTION_BYTES) throw new Error("connection lost");
      await appendFile(path, Buffer.alloc(CHUNK_BYTES, 1));
      ctx.progress((100 * (bytes + CHUNK_BYTES)) / PACKAGE_BYTES);
      await sleep(CHUNK_MS, undefined, { signal: ctx.signal });
    }
  },
});

/** Restarts a node. The node gets the task's id, so that it ignores a second run. */
export const rebootNode = defineTask({
  name: "node.reboot",
  limit: nodeWork,
  async run({ node }: { node: string }, ctx) {
    await writeFile(fleetPath(`${node}-booted`), ctx.id);
    await sleep(BOOT_MS, undefined, { signal: ctx.signal });
  },
});

/**
 * Sends a message and waits for the receipt. A second run sends it again. To prevent that, pass
 * `ctx.idempotencyKey` along: a mail service that supports it drops the second message.
 */
export const sendMessage = defineTask({
  name: "message.send",
  async run({ number }: { number: number }, ctx) {
    await appendFile(fleetPath("sent"), `${number}\n`);
    ctx.progress(50);
    await sleep(RECEIPT_MS, undefined, { signal: ctx.signal });
  },
});

/** Checks the fleet once a second, by a schedule. */
export const checkNodes = defineTask({
  name: "node.check",
  run: async () => ({ up: (await stat(fleetPath("."))).isDirectory() }),
});

/** All tasks of the fleet. */
export const fleetTasks = [formatDisk, upgradeNode, rebootNode, sendMessage, checkNodes];
