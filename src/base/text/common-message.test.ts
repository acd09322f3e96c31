import { expect, test } from "vitest";
import { commonMessage } from "./common-message.ts";

test.each([
  [
    "The account you tried to reach (…) is over quota",
    "The account you tried to reach (anna.b+shop@mail.example.org) is over quota",
    "The account you tried to reach (jörg@küche.example) is over quota",
    "The account you tried to reach (a5@localhost) is over quota",
  ],
  [
    "GET … answered 503",
    "GET https://api.acme.com/v1/orders/17?full=1 answered 503",
    "GET http://10.0.0.7:8080/ answered 503",
  ],
  ["connect ECONNREFUSED …", "connect ECONNREFUSED db-1:5432", "connect ECONNREFUSED 10.1.2.3:80"],
  ["getaddrinfo ENOTFOUND …", "getaddrinfo ENOTFOUND smtp.acme.com", "getaddrinfo ENOTFOUND a.lan"],
  [
    "Cannot write … to disk",
    "Cannot write /var/lib/a.csv to disk",
    "Cannot write C:\\tmp\\b to disk",
  ],
  [
    "Unsupported format: …",
    "Unsupported format: products/2026/shoes-17-final(2).jpg",
    "Unsupported format: ./uploads/hat.heic",
    "Unsupported format: /srv/a.d/b",
  ],
  ["order.items is not iterable", "order.items is not iterable"],
  ["Yes and/or no in main.ts", "Yes and/or no in main.ts"],
])("errors are alike: %s", (common, ...messages) => {
  expect(messages.map(commonMessage)).toEqual(messages.map(() => common));
});

test.each([
  ["Request failed with status code 400", "Request failed with status code 503"],
  ["HTTP 429 for order 17", "HTTP 500 for order 17"],
  ["404 Not Found", "410 Not Found"],
  ["The CRM said no (401)", "The CRM said no (403)"],
  ['{"status":400,"id":"a1"}', '{"status":503,"id":"a1"}'],
  ['{"error":"invalid_grant"}', '{"error":"rate_limited"}'],
  ["connect ECONNREFUSED 10.0.0.7:5432", "connect ETIMEDOUT 10.0.0.7:5432"],
  ["ffmpeg exited with code 1", "ffmpeg exited with code 137"],
  ["exit status 2", "exit status 127"],
  ["SQLSTATE 23505", "SQLSTATE 40P01"],
  ["ORA-00942: no luck", "ORA-00060: no luck"],
])("errors have different causes: %s", (one, other) => {
  expect(commonMessage(one)).not.toBe(commonMessage(other));
});

test.each([
  ["Order 503 has 400 items", "Order 17 has 3 items"],
  ["status 503 at 2026-01-05T10:00:00.000Z", "status 503 at 2026-02-17T23:59:01.250Z"],
  ["Timed out after 500 ms", "Timed out after 30000 ms"],
  ["Unknown code 9f8e7d6c5b4a", "Unknown code 1a2b3c4d5e6f"],
  ["exit code 1 in job 4711 (try 2)", "exit code 1 in job 815 (try 3)"],
])("ids, times and counts do not split a group: %s", (one, other) => {
  expect(commonMessage(one)).toBe(commonMessage(other));
});
