import { expect, test } from "vitest";
import { maskedJson } from "./credentials.ts";

const masked = (value: unknown) => JSON.parse(maskedJson(value, 4_096));

test.each(["plain", "a#b", "a/b", "a?b", "a@b", "a@b#c", "a b", "a:b", 'a"b', "123", "12#b"])(
  "credentials: the password %s of a URL is masked",
  (password) => {
    for (const text of [
      "postgres://shop:***@db:5432/shop?user=a@b",
      "redis://:***@cache",
      "sftp://shop:***@files:22/in/receipt@2x.png",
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
  ['{"headers":{"authorization":"***"},"status":401}'],
  ["postgres://db/shop?password=***&ssl=true"],
  [{ HTTP_AUTHORIZATION: "***", proxyAuthorization: "***", setCookie: ["***"] }],
  ['Sent {"headers":{"authorization":"***"},"authorization":"auth_8Hq2"}'],
  ["{\n  headers: Headers {\n    authorization: '***'\n  }\n}"],
  [{ headers: { common: { authorization: ["***"] } }, rawHeaders: ["authorization", "***"] }],
  [{ headers: '{"authorization":"***"}', requestHeaders: "{ authorization: '***' }" }],
  ["sftp://shop:***@files/in/receipt@2x.png"],
  ["amqp://shop:***@broker:5672/shop@eu"],
  ['Sent {"headers":{"common":{"accept":"*/*"},"Authorization":"***"},"authorization":"auth_1"}'],
  [`400 ${JSON.stringify({ body: '{"url":"https://shop/?password=***"}' })}`],
  ['{"id":9007199254740993,"sum":[-1.10,1e999],"cookie":"***","note":"\\"7\\" 8"}'],
  [{ hostname: "db", auth: "shop:***" }],
  [{ "postgres://shop:***@db/shop": "refused" }],
  ['{"set-cookie":["***"],"rawHeaders":["Cookie","***"]}'],
  [JSON.stringify({ request: '{"cookie":"***"}', head: "GET /\r\nCookie: ***\r\n" })],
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
  ["sftp://shop@files:22/in/receipt@2x.png"],
  ["sftp://shop@files:/in/receipt@2x.png"],
  ["ftp://files:21/in/receipt@2x.png"],
  ["amqp://shop@broker:5672/shop@eu"],
  ["http://shop:undefined/receipt@2x.png"],
  ["http://shop:PORT/orders failed for anna@example.com"],
  [{ headers: {}, steps: ["authorization", "capture"], "pre-authorization": "auth_8Hq2" }],
  ['400 {"image":"docker://node:alpine","user":"anna@example.com"}'],
  ["sqlserver://db:1433;user=anna@example.com"],
  ["{'url':'http://shop:8080','user':'anna@example.com'}"],
  ["<url>http://shop:8080</url><user>anna@example.com</user>"],
  ["http://shop:8080#/users/anna@example.com"],
  ["http://unix:/run/shop.sock:/users/anna@example.com"],
  ["http://::1:3000/@vite/client"],
  ["postgres://db:undefined refused anna@example.com"],
  ["bq://shop:sales.orders is denied to robot@shop.iam.example.com."],
  ["Missing authorization: log in first"],
  [{ authorization: { id: "7" }, authorizationCode: "A1", password: "too short", cookie: null }],
  [{ missing: ["authorization", "cookie"], "www-authenticate": "Bearer", "retry-after": "3" }],
])("credentials: %j has none", (value) => {
  expect(masked(value)).toEqual(value);
});

test.each(["12/b", "a@b/c"])("credentials: a database's password %s is no path", (password) => {
  for (const scheme of ["mongodb+srv", "clickhouse", "oracle", "neo4j+s", "nats"]) {
    expect(masked(`${scheme}://shop:${password}@db/shop`)).toBe(`${scheme}://shop:***@db/shop`);
  }
});

test.each(["db", "db.example.com:5432", "db.example.com/shop", "10.0.0.7"])(
  "credentials: a password of several words is masked before %s",
  (host) => {
    expect(masked(`postgres://shop:one two three@${host}`)).toBe(`postgres://shop:***@${host}`);
  },
);

test.each([
  ["auth_8Hq2", "auth_8Hq2"],
  ["pending review", "pending review"],
  ["Bearer abc", "***"],
  ["basic YTpi", "***"],
  ["Token abc", "***"],
  ["AWS4-HMAC-SHA256 Credential=abc", "***"],
])("credentials: outside headers, the authorization %s is stored as %s", (given, stored) => {
  const formsOf = (authorization: string) => [
    { authorization },
    { payment: { Authorization: [authorization] } },
    JSON.stringify({ authorization }),
    `Sent ${JSON.stringify({ authorization })}`,
    `{\n  authorization: '${authorization}',\n}`,
  ];
  expect(masked(formsOf(given))).toEqual(formsOf(stored));
});

// A quadratic search would take many minutes for each of these.
test.each([
  ["https://a:", "1"],
  ["https://a:", "/"],
  ["redis://a:1", "?a"],
  ["", "a://b:"],
  ["https://a:", "b "],
  ["", "a-"],
  ["", "headers:{"],
  ["headers:", " "],
  ["authorization:", " "],
  ["{ authorization: '", "a"],
])("credentials: %j and a megabyte of %j are searched in linear time", (start, piece) => {
  const text = start.padEnd(1_000_000, piece);
  expect(maskedJson(text, text.length) === JSON.stringify(text)).toBe(true);
});
