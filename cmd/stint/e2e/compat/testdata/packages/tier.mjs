// Checks a tier of the policy tiered, on the server whose address is the argument.
import { Limiter } from "stint";

const limiter = new Limiter(`redis://${process.argv[2]}`, { timeoutMs: 60_000 });
for (const cost of [4, 5, 1]) {
  const r = await limiter.limit("tiered@pro", "acme", cost);
  console.log(`${r.reason} ${r.limit} ${r.remaining}`);
}
await limiter.close();
