// The error replies that all clients share.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

const { decodeErrorReply, errorKind, makeError } = await import(new URL("connection/replies.js", import.meta.resolve("stint")));
const { errors } = JSON.parse(readFileSync(new URL("../../testdata/errors.json", import.meta.url), "utf8"));

const NAMES = {
  cluster_down: "Unavailable",
  indeterminate: "Unavailable",
  unavailable: "Unavailable",
  out_of_memory: "OutOfMemory",
  unauthorized: "AuthError",
  needs_tls: "AuthError",
  no_permission: "AuthError",
  unknown_policy: "UnknownPolicy",
};

for (const { name, kind, reply, starts, contains = [], some_keys: someKeys = false } of errors.filter(({ clients }) => clients?.includes("node") ?? true)) {
  test(`the reply "${name}" is ${kind}, also with only the words that the server keeps`, () => {
    for (const text of [reply, [starts, ...contains].join(" ")]) {
      const decoded = decodeErrorReply(text);
      const error = makeError(decoded);
      assert.deepEqual([errorKind(error), error.name, Boolean(decoded.someKeys)], [kind, NAMES[kind] ?? "InvalidRequest", someKeys]);
    }
  });
}
