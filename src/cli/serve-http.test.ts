import { expect, test } from "vitest";
import { httpAddress } from "./serve-http.ts";

test("--http: a port is one of this machine alone, unless a host is said", () => {
  expect(httpAddress("9464")).toEqual({ port: 9464 });
  expect(httpAddress("0.0.0.0:80")).toEqual({ host: "0.0.0.0", port: 80 });
  expect(httpAddress("worker-1.local:0")).toEqual({ host: "worker-1.local", port: 0 });
  expect(httpAddress("[::1]:9464")).toEqual({ host: "::1", port: 9464 });
});

test.each(["", ":9464", "localhost", "localhost:", "::1:9464", "a b:1", "99999", "http://a:1"])(
  "--http: %j is refused with what is allowed",
  (text) => {
    expect(() => httpAddress(text)).toThrow(
      "--http must be a port, such as 9464, or HOST:PORT, such as 0.0.0.0:9464",
    );
  },
);
