import { expect, test } from "vitest";
import { memberAddress } from "./member-address.ts";

const HERE = [{ host: "127.0.0.1", port: 2379 }];
const THERE = [{ host: "10.0.0.1", port: 2379 }];
const PLAIN = { tls: undefined, onlyLoopback: false };
const PASSWORD = { tls: undefined, onlyLoopback: true };
const TLS = { tls: () => ({}), onlyLoopback: false };

test.each([
  ["http://10.0.0.2:2379", THERE, PLAIN, { host: "10.0.0.2", port: 2379 }],
  ["https://etcd-2.internal:2379/", THERE, TLS, { host: "etcd-2.internal", port: 2379 }],
  ["http://[fd00::2]:1", THERE, PLAIN, { host: "fd00::2", port: 1 }],
  ["http://localhost:2380", HERE, PASSWORD, { host: "localhost", port: 2380 }],
  ["http://10.0.0.2:2379", HERE, PASSWORD, "would receive the password in plaintext"],
  ["http://10.0.0.2:2379", THERE, TLS, "does not use TLS, which the store URL requires"],
  ["https://10.0.0.2:2379", THERE, PLAIN, "uses TLS, but the store URL does not"],
  ["http://localhost:2379", THERE, PLAIN, "is a loopback address on another machine"],
  ["http://0.0.0.0:2379", THERE, PLAIN, "is not one that clients can connect to"],
  ["http://[::]:2379", THERE, PLAIN, "is not one that clients can connect to"],
  ["unix://etcd.sock", THERE, PLAIN, "is not one that clients can connect to"],
])("member address: %s, known %j, rules %j: %j", (url, known, rules, expected) => {
  expect(memberAddress(url, known, rules)).toEqual(expected);
});
