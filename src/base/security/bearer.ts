/** The token of an `Authorization: Bearer …` header, or an empty string. */
export function bearerOf(headers: Headers): string {
  return /^Bearer (.+)$/.exec(headers.get("authorization") ?? "")?.[1] ?? "";
}

/** Whether that header can carry a token unchanged: it is Latin-1, and ends in no space. */
export function fitsHeader(token: string): boolean {
  return /^[\t -~\x80-\xff]*[!-~\x80-\xff]$/.test(token);
}
