// The rules of settlement that all clients share.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

const importPrivate = (file) => import(new URL(file, import.meta.resolve("stint")));
const { Settlement } = await importPrivate("calls/settlement.js");
const { clock } = await importPrivate("clock.js");
const { decodeErrorReply, errorKind, makeError } = await importPrivate("connection/replies.js");

const table = JSON.parse(readFileSync(new URL("../../testdata/settlement.json", import.meta.url), "utf8"));
const LIFE = { resendUntil: 59_000, earliestEnd: 60_000, latestEnd: 600_000, reservedAt: 0 };

function makeReply(name) {
  const reply = table.replies[name];
  return typeof reply === "string" ? makeError(decodeErrorReply(reply)) : reply;
}

for (const { name, from, events, record } of table.rules.filter(({ only }) => !only)) {
  test(name, () => {
    let second = 0;
    clock.readWall = () => second * 1000;
    clock.readMonotonic = clock.readWall;
    const settlement = new Settlement(from.state, "tokens@pro", "acme", "r", LIFE);
    Object.assign(settlement, from, { estimate: 500, charged: from.charged ?? undefined });
    let step;
    for (const event of events) {
      second = event.sent ?? second;
      const call = settlement.nextCommand();
      const want = table.commands[event.send].replace("{cost}", from.cost).replace("{ttl}", `${600 - second}s`);
      assert.equal([call.name.toUpperCase(), ...call.args].join(" "), want);

      second = event.answered ?? second;
      const reply = makeReply(event.reply);
      call.uncertain = errorKind(reply) === "indeterminate";
      const steps = { [settlement.state]: "retry", absent: "done", final: "done" };
      step = settlement.applyReply(call, reply);
      if (event.then in table.states) assert.deepEqual([settlement.state, step], [event.then, steps[event.then] ?? "next"]);
      else assert.equal(step, event.then);
    }
    const { charged = null, maybeApplied, stake, changesBill } = settlement;
    assert.deepEqual(step !== "done" && changesBill ? { charged, maybe_applied: maybeApplied, stake } : null, record);
  });
}
