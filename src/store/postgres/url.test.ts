import { expect, test } from "vitest";
import { parseStoreUrl, redactStoreUrl } from "../store-url.ts";

test("the parameters of etask are taken out, and the others stay for pg", () => {
  const url = "postgresql://u:p%40@db:6432/shop?schema=jobs&sslmode=verify-full&listen=db:5432";
  expect(parseStoreUrl(url)).toEqual({
    driver: "postgres",
    connection: "postgres://u:p%40@db:6432/shop?sslmode=verify-full",
    listener: "postgres://u:p%40@db:5432/shop?sslmode=verify-full",
    schema: "jobs",
    address: "db:6432/shop",
  });
  expect(parseStoreUrl("postgres://u@/shop?host=/run/postgresql")).toMatchObject({
    schema: "etask",
    address: "/run/postgresql/shop",
  });
});

test.each([
  ["postgres://u:secret@x@db/shop", "percent-encoded"],
  ["postgres://u:1/secret@db/shop", "percent-encoded"],
  ["postgres://u:1?secret@db/shop", "percent-encoded"],
  ["postgres://u:secret#@db/shop", "percent-encoded"],
  ["postgres://u:secret%@db/shop", "percent-encoded"],
  ["postgres:shop", "postgres://USER:PASSWORD@HOST:PORT/DATABASE"],
  ["postgres://u:secret@a,b/shop", "one HOST:PORT"],
  ["postgres://u:secret@db:70000/shop", "one HOST:PORT"],
  ["postgres://db/shop?password=secret", "PGPASSWORD"],
  ["postgres://db/shop?sslpassword=secret", 'unknown parameter "sslpassword"'],
  ["postgres://u:secret@db/shop?shema=a", 'unknown parameter "shema"'],
  ["postgres://db/shop?schema=public", "a schema of its own"],
  ["postgres://db/shop?schema=a'b", "schema must be"],
  ["postgres://db/shop?schema=a&schema=b", "given twice"],
  ["postgres://db/shop?listen=a/b", "listen must be HOST:PORT"],
  ["postgres://db/shop?sslmode=ful", "sslmode must be"],
])("%s is refused, and its password is never shown", (url, why) => {
  expect(() => parseStoreUrl(url)).toThrow(why);
  expect(() => parseStoreUrl(url)).not.toThrow("secret");
  expect(redactStoreUrl(url)).not.toContain("secret");
});
