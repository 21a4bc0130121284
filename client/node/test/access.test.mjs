// Users, TLS and the spellings of an address.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { inspect } from "node:util";
import { AuthError } from "stint";
import { FROZEN, newLimiter, startServer } from "./helpers.mjs";

const dir = mkdtempSync(join(tmpdir(), "stint-"));
const [cert, key, acl, socket] = ["cert.pem", "key.pem", "users.acl", "stint.sock"].map((name) => join(dir, name));
execFileSync("openssl", ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "1", "-subj", "/CN=stint",
  "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", cert], { stdio: "pipe" });
writeFileSync(acl, "user default on >admin ~* &* +@all\nuser app on >s@c,ret ~api:* ~jobs:* +@limiter +@connection\n", { mode: 0o600 });

const server = await startServer(
  [...FROZEN, "--addr", "tls:127.0.0.1:0", "--addr", `unix:${socket}`, "--aclfile", acl, "--tls-cert", cert, "--tls-key", key, "--tls-ca", cert],
  { password: "admin" },
);
after(() => server.stop().then(() => rmSync(dir, { recursive: true })));
await server.send("POLICY SET api calendar-window 20 day");
await server.send("POLICY SET jobs concurrency 1 1m");
const [plain, secure] = server.ports.map((port) => `127.0.0.1:${port}`);

test("each spelling of an address connects", async (t) => {
  const urls = [
    `redis://app:s%40c%2Cret@${plain}`,
    `redis://app:s@c,ret@${plain}, redis://:admin@${plain}/0,`,
    [`:admin@${plain}`, `:admin@${plain}`],
    `unix://:admin@${socket}`,
    `rediss://:admin@${secure}?ssl_ca_certs=${cert}&ssl_certfile=${cert}&ssl_keyfile=${key}`,
  ];
  for (const [i, url] of urls.entries()) assert.equal((await newLimiter(t, url).limit("api", "alice")).remaining, 19 - i, url);
  const tls = { ca: readFileSync(cert), cert: readFileSync(cert), key: readFileSync(key) };
  assert.equal((await newLimiter(t, `rediss://:admin@${secure}`, { tls }).limit("api", "bob")).allowed, true);
});

test("the path selects a database", async (t) => {
  await newLimiter(t, `redis://:admin@${plain}/3`).throttle("db", 5, "1/s");
  assert.equal((await newLimiter(t, `redis://:admin@${plain}`).throttle("db", 5, "1/s")).remaining, 4);
  assert.equal((await newLimiter(t, `unix://:admin@${socket}?db=3`).throttle("db", 5, "1/s")).remaining, 3);
  await assert.rejects(newLimiter(t, `redis://:admin@${plain}/9999`).throttle("db", 5, "1/s"), { name: "InvalidRequest" });
});

test("a user of the limiter commands can make every call, under its own policies", async (t) => {
  const limiter = newLimiter(t, `redis://app:s%40c%2Cret@${plain}`);
  await limiter.reserve("api", "carol", 5, (r) => r.settle(2));
  await limiter.lease("jobs", "carol", () => {});
  assert.equal((await limiter.usage("api", "carol"))[0].used, 2);
  await assert.rejects(limiter.limit("token-bucket:5:5/s", "carol"), AuthError);
});

for (const [name, url] of [
  ["no password", plain],
  ["a wrong password", `redis://app:hunter2@${plain}`],
  ["a certificate of an unknown CA", `rediss://:hunter2@${secure}`],
  ["TLS to a port without it", `rediss://:hunter2@${plain}`],
  ["no client certificate", `rediss://:admin@${secure}?ssl_ca_certs=${cert}`],
]) {
  test(`${name} is an AuthError, each time`, async (t) => {
    const limiter = newLimiter(t, url);
    for (let i = 0; i < 3; i++) {
      await assert.rejects(limiter.limit("api", "dave"), (error) => error instanceof AuthError && !inspect(error, { depth: 9 }).includes("hunter2"));
    }
  });
}
