import { fileURLToPath } from "node:url";
import { Server, ServerCredentials, type ServiceDefinition } from "@grpc/grpc-js";
import { loadSync } from "@grpc/proto-loader";
import protobuf from "protobufjs";
import "protobufjs/ext/descriptor.js";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type GrpcTaskOptions, grpcTask } from "../../../src/kinds/rpc/index.ts";
import { failureOf, run } from "../../support/attempt.ts";

const PROTO = fileURLToPath(new URL("../agents/support/volumes.proto", import.meta.url));
const server = new Server();
const got: unknown[] = [];
let address = "";

beforeAll(async () => {
  const definitions = loadSync(PROTO, { longs: String });
  server.addService(definitions["storage.v1.Volumes"] as unknown as ServiceDefinition, {
    Create: (call: { request: unknown }, answer: (error: null, reply: object) => void) => {
      got.push(call.request);
      answer(null, { volumeId: "v1" });
    },
  });
  const bound = Promise.withResolvers<number>();
  server.bindAsync("127.0.0.1:0", ServerCredentials.createInsecure(), (error, port) =>
    error ? bound.reject(error) : bound.resolve(port),
  );
  address = `127.0.0.1:${await bound.promise}`;
});

afterAll(() => server.forceShutdown());

/** As `protoc` writes it: with the names of the file. */
async function descriptorSet(): Promise<Uint8Array> {
  const root = await new protobuf.Root().load(PROTO, { keepCase: true });
  const set = (root as unknown as { toDescriptor(version: string): protobuf.Message }).toDescriptor(
    "proto3",
  );
  return set.$type.encode(set).finish();
}

const described = {
  proto: async () => ({ proto: PROTO }),
  descriptor: async () => ({ descriptor: await descriptorSet() }),
};

type Options = Partial<GrpcTaskOptions<unknown, unknown, unknown, unknown>>;
const create = async (by: keyof typeof described, options: Options = {}) =>
  grpcTask({
    name: "volume.create",
    ...(await described[by]()),
    service: "storage.v1.Volumes",
    method: "Create",
    address,
    ...options,
  });

const AS_IN_THE_FILE = {
  size_bytes: "9007199254740993",
  disk_parts: [{ disk_id: "a" }, {}],
  by_name: { first_one: { disk_id: "b" }, nobodysField: {} },
  one_part: { disk_id: "c" },
  note_1: "",
};
const IN_CAMEL_CASE = {
  sizeBytes: "9007199254740993",
  diskParts: [{ diskId: "a" }, {}],
  byName: { first_one: { diskId: "b" }, nobodysField: {} },
  onePart: { diskId: "c" },
  note1: "",
};
const ARRIVED = { ...IN_CAMEL_CASE, note_1: "" };

test.each([
  ["proto", "as in the file", AS_IN_THE_FILE],
  ["proto", "in camelCase", IN_CAMEL_CASE],
  ["descriptor", "as in the file", AS_IN_THE_FILE],
  ["descriptor", "in camelCase", IN_CAMEL_CASE],
] as const)("grpc fields: by %s, those %s arrive", async (by, _names, request) => {
  const { note1: _, ...arrived } = ARRIVED;
  const task = await create(by);
  const reply = by === "proto" ? { volumeId: "v1" } : { volume_id: "v1" };
  expect(await run(task, request)).toEqual(reply);
  expect(got.pop()).toEqual(arrived);
});

test.each(["proto", "descriptor"] as const)(
  "grpc fields: by %s, a map may also be a list, as a descriptor's answers have it",
  async (by) => {
    await run(await create(by), { byName: [{ key: "a", value: { diskId: "b" } }] });
    expect(got.pop()).toMatchObject({ byName: { a: { diskId: "b" } } });
  },
);

test("grpc fields: a message in an Any is looked at as what it is", async () => {
  const url = "type.googleapis.com/storage.v1.CreateReply";
  const task = await create("proto");
  await run(task, { extraData: { "@type": url, volume_id: "v7" } });
  const value = Buffer.from([10, 2, ...Buffer.from("v7")]);
  expect(got.pop()).toEqual({ extraData: { type_url: url, value } });
  const strange = failureOf(run(task, { extraData: { "@type": "x.v1.Y", a: 1 } }));
  expect((await strange).message).toContain(
    "@type refers to x.v1.Y, which is not in the proto definition",
  );
});

test.each([
  [{ sizeByte: 1 }, "the field sizeByte is unknown; storage.v1.CreateRequest has sizeBytes, disk"],
  [
    { diskParts: [{}, { id: "" }] },
    "diskParts[1].id is unknown; storage.v1.CreateRequest.Part has",
  ],
  [{ by_name: { x: { id: 1 } } }, "by_name.x.id is unknown"],
  [{ one_part: { id: 1 } }, "one_part.id is unknown; storage.v1.CreateRequest.Part has diskId."],
  [{ onePart: new Date(0) }, "onePart must be a plain object; got a Date"],
  [{ by_name: new Map([["a", {}]]) }, "by_name must be a plain object; got a Map"],
])("grpc fields: %j is refused for good, and nothing is sent", async (request, says) => {
  const failure = await failureOf(run(await create("proto", { address: "127.0.0.1:1" }), request));
  expect(failure.code).toBe("INVALID_INPUT");
  expect(failure.message).toContain(says);
});

test("grpc fields: what holds nothing may have any name", async () => {
  await run(await create("proto"), { sizeBytes: 1, poolName: null, host: undefined, zone: null });
  expect(got.pop()).toMatchObject({ sizeBytes: "1" });
});

test("grpc fields: an input may have more for the address or the metadata", async () => {
  const input = { host: address, size_bytes: 5, sizeBytes: 7 };
  const byHost = await create("proto", { address: (each) => (each as typeof input).host });
  await run(byHost, input);
  expect(got.pop()).toMatchObject({ sizeBytes: "7" });
  await run(await create("proto", { metadata: () => ({ a: "b" }) }), input);
  expect(got.pop()).toMatchObject({ sizeBytes: "7" });
  const within = failureOf(run(byHost, { ...input, onePart: { id: 1 } }));
  expect((await within).message).toContain("onePart.id is unknown");
  const made = await create("proto", {
    address: () => address,
    request: (each) => each as typeof input,
  });
  expect((await failureOf(run(made, input))).message).toContain("the field host is unknown");
});
