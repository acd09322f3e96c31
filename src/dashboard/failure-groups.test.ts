import { expect, test } from "vitest";
import { commonMessage } from "./failure-groups.ts";

test.each([
  [
    "The account you tried to reach (…) is over quota",
    "The account you tried to reach (anna.b+shop@mail.example.org) is over quota",
    "The account you tried to reach (jörg@küche.example) is over quota",
    "The account you tried to reach (a5@localhost) is over quota",
  ],
  [
    "GET … answered …",
    "GET https://api.acme.com/v1/orders/17?full=1 answered 503",
    "GET http://10.0.0.7:8080/ answered 500",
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
