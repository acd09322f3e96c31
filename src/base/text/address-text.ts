/** `host:port`, with an IPv6 host in brackets. */
export function addressText({ host, port }: Readonly<{ host: string; port: number }>): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** Whether `host` is this machine by its very name. */
export function isLoopback(host: string): boolean {
  return host === "localhost" || host === "::1" || /^127(\.\d{1,3}){3}$/.test(host);
}
