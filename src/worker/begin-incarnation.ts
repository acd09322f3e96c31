import { hostname } from "node:os";
import { VERSION } from "../base/version.ts";
import { openSession } from "../coordination/session.ts";
import { workerKey } from "../task/keyspace.ts";
import { KNOWLEDGE } from "../task/may-touch.ts";
import type { WorkerRecord } from "../task/member-records.ts";
import { encodeRecord } from "../task/records.ts";
import { workerIdOf } from "../task/worker-name.ts";
import { Incarnation, type WorkerWorld } from "./life.ts";

/** Registers a worker under a fresh id. @throws StoreError when the store does not accept it. */
export async function beginIncarnation(world: WorkerWorld): Promise<Incarnation> {
  const { store, options, registry, slots, room } = world;
  const worker = workerIdOf(options.name, world.world.random.hex(8));
  const record: WorkerRecord = {
    ...{ host: hostname(), pid: process.pid, queues: options.queues },
    kinds: registry.names,
    concurrency: slots.capacity,
    startedAt: world.world.clock.now(),
    version: VERSION,
    ...KNOWLEDGE,
    positions: true,
    ...(options.scale && { scale: options.scale }),
    ...(room.record && { room: room.record }),
  };
  const session = await openSession(store, world.world, {
    key: workerKey(worker),
    value: encodeRecord(record),
    ttlMs: options.leaseTtlMs,
  });
  return new Incarnation(world, worker, session, record);
}
