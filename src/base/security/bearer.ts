/** The token of an `Authorization: Bearer …` header, or an empty string. */
export function bearerOf(headers: Headers): string {
  return /^Bearer (.+)$/.exec(headers.get("authorization") ?? "")?.[1] ?? "";
}
