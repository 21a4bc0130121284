// A worker that waits for a slot for each job. See .ci/lib/packages/slots.py.
import { createInterface } from "node:readline";
import { Limiter } from "stint";

const limiter = new Limiter(process.argv[2]);
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
while (!(await lines.next()).done) {
  await limiter.lease("exports", "acme", { timeoutMs: 30_000 }, async () => {
    console.log("holding");
    await lines.next();
  });
  console.log("released");
}
