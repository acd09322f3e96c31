import { expectTypeOf, test } from "vitest";
import type { BackendHandleDeps } from "../../../src/backend/backend-handle.ts";
import type { OwnWrites } from "../../../src/backend/own-writes.ts";
import type { RequestDeps } from "../../../src/broker/requests/carry-out.ts";
import type { App, AppOptions, Store } from "../../../src/index.ts";
import type { EncodedStore, PlainStore } from "../../../src/store/views.ts";
import { readLog } from "../../../src/task/attempts/log.ts";
import type { Coder } from "../../../src/task/codec/coder.ts";
import { decodingStore } from "../../../src/task/codec/decoding-store.ts";
import type { StepsHost } from "../../../src/worker/steps/engine/host.ts";

test("store views: reading through the wrong one does not compile", () => {
  const reads = (app: App, coder: Coder, writes: OwnWrites) => [
    readLog(app.services.store, "id"),
    readLog(writes.through(decodingStore(app.store, coder)), "id"),
    // @ts-expect-error: it would return envelopes.
    readLog(app.store, "id"),
    // @ts-expect-error: a decorator does not decode.
    readLog(writes.through(app.store), "id"),
    // @ts-expect-error: it would decode twice.
    decodingStore(app.services.store, coder),
  ];
  expectTypeOf(reads).toBeFunction();
  expectTypeOf<EncodedStore>().not.toExtend<BackendHandleDeps["store"]>();
  expectTypeOf<EncodedStore>().not.toExtend<StepsHost["store"]>();
  expectTypeOf<RequestDeps["store"]>().not.toExtend<RequestDeps["stored"]>();
  expectTypeOf<RequestDeps["stored"]>().not.toExtend<RequestDeps["store"]>();
});

test("store views: users see only Store", () => {
  expectTypeOf<App["store"]>().toEqualTypeOf<Store>();
  expectTypeOf<Store>().toExtend<AppOptions["store"]>();
  expectTypeOf<Store>().toExtend<EncodedStore>();
  expectTypeOf<PlainStore>().toExtend<Store>();
});
