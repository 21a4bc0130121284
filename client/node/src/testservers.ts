// The running servers of stint/testing. A limiter is made after its server, whose port it needs, so it looks that server up once.

export interface TestServer {
  /** The open limiters of this process that use the server. */
  readonly limiters: Set<object>;
  /**
   * Returns the server's stopped clock, in ms since its last reset.
   * @param at an earlier time on this process's monotonic clock. By default now.
   */
  readClock(at?: number): number;
}

/** A global, because the application may use another copy of the package, as after a test runner has reset its modules. */
const SERVERS = Symbol.for("stint.testServers");
const scope = globalThis as { [SERVERS]?: Map<string, TestServer> };

/** Returns the function that unregisters the server. */
export function registerTestServer(port: number, server: TestServer): () => void {
  const servers = (scope[SERVERS] ??= new Map<string, TestServer>());
  const addresses = [`127.0.0.1:${port}`, `localhost:${port}`];
  for (const address of addresses) servers.set(address, server);
  return () => addresses.forEach((address) => servers.delete(address));
}

export function findTestServer(addresses: readonly string[]): TestServer | undefined {
  return addresses.map((address) => scope[SERVERS]?.get(address)).find(Boolean);
}
