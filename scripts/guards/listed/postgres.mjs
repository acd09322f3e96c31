export const OF_POSTGRES = [
  "broker/requests/consumption.ts",
  "broker/requests/remove-requests.ts",
  "broker/requests/request-order.ts",
];

export const LISTED = {
  "store/postgres/commit.ts guardArrays: keyAbsent(REQUEST_PREFIX)": {
    why: "A probe without writes: its refusal tells the driver that the store has had a request.",
  },
};
