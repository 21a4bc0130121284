// The names that middleware is given: headers and policies. Python and Go run the same vectors.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import Fastify from "fastify";
import * as stint from "stint";
import * as inExpress from "stint/express";
import * as inFastify from "stint/fastify";
import { listen, newLimiter } from "./helpers.mjs";

const { header, plainHeader, secretHeader, secretKey } = stint;
const vectors = JSON.parse(readFileSync(new URL("../../testdata/names.json", import.meta.url)));

/** Node reads a header's bytes as Latin-1. */
const utf8 = (value) => Buffer.from(value).toString("latin1");
const withHeader = (name, value) => ({ headers: { [name.toLowerCase()]: value } });
const mentions = (...parts) => (error) => error instanceof TypeError && parts.every((part) => error.message.includes(part));

test("header rejects the name of a credential, and offers both spellings", () => {
  for (const [name, isCredential] of vectors.credentials) {
    if (isCredential) assert.throws(() => header(name), mentions(`secretHeader("${name}")`, `plainHeader("${name}")`), name);
    else assert.equal(header(name)(withHeader(name, "v")), "v");
    assert.equal(plainHeader(name)(withHeader(name, "v")), "v");
  }
});

test("no helper takes a header that lists hops, or an invalid name", () => {
  for (const helper of [header, plainHeader, secretHeader, (name) => secretKey(name, "v")]) {
    for (const [name, listsHops] of vectors.hops) {
      if (listsHops) assert.throws(() => helper(name), mentions(name, "count by address"), name);
      else helper(name);
    }
    for (const name of [undefined, "", "X-User:", "Bearer sk_live_1"]) assert.throws(() => helper(name), { name: "TypeError", message: /^(?!.*sk_live)want the name/ });
  }
});

test("a secret has the key that a rule gives it", () => {
  for (const [name, value, key] of vectors.secret_keys) {
    assert.equal(secretKey(name, value), key);
    assert.equal(secretHeader(name)(withHeader(name, utf8(value))), key);
  }
  const readKey = secretHeader("X-Api-Key");
  const notUtf8 = Buffer.from([0x6b, 0xff]);
  assert.equal(readKey(withHeader("X-Api-Key", notUtf8.toString("latin1"))), `header:X-Api-Key(sha256)=${createHash("sha256").update(notUtf8).digest("hex")}`);
  assert.equal(readKey(withHeader("X-Api-Key", "名")), secretKey("X-Api-Key", "名")); // as other middleware may set it
  assert.equal(readKey({ ...withHeader("X-Api-Key", "a, b"), rawHeaders: ["X-Api-Key", "a", "x-api-key", "b"] }), secretKey("X-Api-Key", "a"));
});

test("a secret address counts as its network, as under a rule", () => {
  const want = `header:X-Real-Ip(sha256)=${createHash("sha256").update("2001:db8::/64").digest("hex")}`;
  for (const value of ["2001:db8::1", "[2001:DB8::2]:443"]) {
    assert.deepEqual([secretHeader("X-Real-Ip")(withHeader("X-Real-Ip", value)), secretKey("X-Real-Ip", value)], [want, want]);
  }
});

test("a missing or blank secret has no key", () => {
  for (const value of [undefined, "", " \t", utf8("\u00a0")]) assert.equal(secretHeader("X-Api-Key")(withHeader("X-Api-Key", value)), undefined);
  assert.equal(secretKey("X-Api-Key", " \u0085"), "");
  assert.throws(() => secretKey("X-Api-Key", undefined), TypeError);
});

test("plainHeader gives the keys of the Go middleware", () => {
  for (const [name, value, want] of [
    ["X-Api-Key", "ip=203.0.113.7", undefined],
    ["X-Api-Key", "[2001:db8::1]", undefined],
    ["X-Api-Key", "203.0.113.7/anything", undefined],
    ["X-Api-Key", utf8("\u00a0203.0.113.7\u0085"), undefined],
    ["X-Api-Key", "203.0.113.7:80", undefined],
    ["X-Api-Key", utf8("clé à"), "clé à"],
    ["X-Api-Key", "bEARER \t t", "Bearer t"],
    ["X-Api-Key", "token  t", "token  t"],
    ["Proxy-Authorization", "dpop  t u", "DPoP t u"],
    ["CF-Connecting-IP", "[2001:db8::7]:443", "2001:db8::/64"],
    ["X-Real-Ip", "10.0.0.0/8", undefined],
    ["X-Dest-Ip", "203.0.113.7", undefined],
    ["X-Zip", "203.0.113.7", undefined],
  ]) {
    assert.equal(plainHeader(name)(withHeader(name, value)), want, `${name}: ${value}`);
  }
  const rawHeaders = ["X-Api-Key", "a", "x-api-key", "b"];
  assert.equal(plainHeader("X-Api-Key")({ headers: { "x-api-key": "a, b" }, rawHeaders }), "a");
  assert.equal(plainHeader("X-Api-Key")({ headers: { "x-api-key": "set, later" }, raw: { rawHeaders } }), "set, later");
});

test("each framework's entry point has the key functions", () => {
  for (const name of ["header", "plainHeader", "secretHeader"]) assert.deepEqual([inExpress[name], inFastify[name]], [stint[name], stint[name]]);
});

for (const [name, makeMiddleware] of Object.entries({
  "Express's middleware": inExpress.rateLimit,
  "Fastify's hook": inFastify.rateLimitHook,
  "Fastify's plugin": (options) => Fastify().register(inFastify.rateLimit, options),
})) {
  test(`${name} rejects text that cannot be a policy, and offers the spelling of a rate`, async (t) => {
    const limiter = newLimiter(t, (await listen(t, (socket) => socket.destroy())).url);
    for (const makeOptions of [(policy) => ({ policy }), (policy) => ({ limits: [{ policy: "api" }, { policy }] })]) {
      const make = async (policy) => void (await makeMiddleware({ limiter, ...makeOptions(policy) }));
      for (const policy of vectors.policies) await make(policy);
      for (const [text, spelling] of vectors.not_policies) await assert.rejects(make(text), mentions(`"${text}"`, spelling ? `"${spelling}"` : "cannot be a policy"), text);
    }
  });
}
