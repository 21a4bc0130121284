// Counts a hit with rate-limiter-flexible for each line that it reads.
const MANY = 10000; // the burst of the policy many
const password = process.env.PASSWORD;
const patient = () => new (require("ioredis").Cluster)([{ host: "127.0.0.1", port: Number(process.argv[2]) }], { redisOptions: { password } });

const limiter = new (require("rate-limiter-flexible").RateLimiterRedis)({ storeClient: patient(), points: MANY, duration: 86400 });

/** @param {string[]} words */
async function count([kind, key]) {
  return (await limiter.consume(key)).consumedPoints;
}

require("readline").createInterface({ input: process.stdin }).on("line", (line) => {
  count(line.split(" ")).then((n) => console.log("ok", String(n)), (error) => console.log(JSON.stringify(String(error))));
});
