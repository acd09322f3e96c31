import { expect, test } from "vitest";
import { maskedJson } from "./credentials.ts";

const masked = (value: unknown) => JSON.parse(maskedJson(value, 4_096));

test.each(["plain", "a#b", "a/b", "a?b", "a@b", "a@b#c", "a b", "a:b", 'a"b', "123", "12#b"])(
  "credentials: the password %s of a URL is masked",
  (password) => {
    for (const text of [
      "postgres://shop:***@db:5432/shop?user=a@b",
      "redis://:***@cache",
      "https://anna@example.com:***@example.com/@scope",
      "psql postgres://shop:***@db failed for anna@example.com",
      "amqp://a:***@one,amqp://two:5672,amqp://b:***@three",
    ]) {
      expect(masked(text.replaceAll("***", password))).toBe(text);
    }
  },
);

test.each<[unknown]>([
  [{ request: { headers: { Authorization: "***", accept: "*/*", "X-Api-Key": "***" } } }],
  [{ "set-cookie": ["***", "***"], cookie: "***", "proxy-authorization": "***" }],
  [[["cookie", "***"]]],
  [["Host", "example.com", "Authorization", "***"]],
  [[{ name: "Cookie", value: "***" }]],
  ["GET / HTTP/1.1\r\nAuthorization: ***\r\nHost: example.com\r\n"],
  [["-H", "Cookie: ***", "example.com"]],
  ["curl -H 'Cookie: ***' example.com"],
  ["curl -H Authorization: ***"],
  ['{"authorization":"***","status":401}'],
  ["postgres://db/shop?password=***&ssl=true"],
  [{ HTTP_AUTHORIZATION: "***", proxyAuthorization: "***", setCookie: ["***"] }],
  ['Sent {"authorization":"***","status":401}'],
  [{ hostname: "db", auth: "shop:***" }],
  [{ "postgres://shop:***@db/shop": "refused" }],
  ['{"set-cookie":["***"],"rawHeaders":["Cookie","***"]}'],
  [JSON.stringify({ request: '{"authorization":"***"}', head: "GET /\r\nCookie: ***\r\n" })],
  ['{"detail":"Invalid header Authorization: ***","code":7}'],
])("credentials: masked as in %j", (expected) => {
  expect(masked(JSON.parse(JSON.stringify(expected).replaceAll("***", "id=7")))).toEqual(expected);
  expect(masked(expected)).toEqual(expected);
});

test.each<[unknown]>([
  ["https://example.com:8443/@scope/name?to=anna@example.com"],
  ["http://[::1]:80/@scope"],
  ["postgres://db:5432/shop?user=anna@example.com"],
  ["redis://cache:6379 refused anna@example.com"],
  ["ssh://git@example.com:22/shop"],
  ["file://C:/node_modules/@scope"],
  ['{ "url": "http://shop:undefined/orders", "user": "anna@example.com" }'],
  ["git+ssh://git@example.com:shop/cart.git has no cart@2"],
  ["docker://node:22-alpine@sha256:0a1b"],
  [{ needsAuthorization: "manager", card_authorization: "declined" }],
  ["Missing authorization: log in first"],
  [{ authorization: { id: "7" }, authorizationCode: "A1", password: "too short", cookie: null }],
  [{ missing: ["authorization", "cookie"], "www-authenticate": "Bearer", "retry-after": "3" }],
])("credentials: %j has none", (value) => {
  expect(masked(value)).toEqual(value);
});
