// Starts a batch job's checks at once, without a timeout. The arguments are the server's address and their number.
import { Limiter } from "stint";

const limiter = new Limiter(`redis://${process.argv[2]}`);
await Promise.all(Array.from({ length: Number(process.argv[3]) }, () => limiter.limit("batch", "acme")));
await limiter.close();
