// What only a process of its own can show.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { createRequire } from "node:module";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { listen, startServer } from "./helpers.mjs";

const server = await startServer();
after(() => server.stop());
await server.send("POLICY SET api 20 100/m");

async function run(...args) {
  const script = fileURLToPath(new URL("script.cjs", import.meta.url));
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [script, ...args], { timeout: 30_000 });
  assert.equal(stderr, "");
  return stdout;
}

test("a script ends without close, but only after its calls", async (t) => {
  const frozen = await listen(t, () => {});
  assert.equal(await run("once", server.url, frozen.url, `rediss://${frozen.url}`), "allowed Unavailable Unavailable\n");
});

test("cluster workers share a limit, and no IDs", async () => {
  assert.equal(await run("cluster", server.url), "20\n");
});

test("import and require give the same classes and functions", async () => {
  for (const name of ["stint", "stint/express", "stint/fastify"]) {
    const [imported, required] = [await import(name), createRequire(import.meta.url)(name)];
    assert.ok(Object.keys(required).length > 1);
    assert.equal(required.default, required);
    for (const [member, value] of Object.entries(required)) assert.equal(imported[member], value, member);
  }
});
