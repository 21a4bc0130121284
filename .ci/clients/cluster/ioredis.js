// Serves the lines of .ci/cluster-clients with ioredis.
const MANY = 10000; // the burst of the policy many
const password = process.env.PASSWORD;
const patient = () => new (require("ioredis").Cluster)([{ host: "127.0.0.1", port: Number(process.argv[2]) }], { redisOptions: { password } });

/** @type {any} */
const stint = process.argv[2] ? patient() : require("./ioredis-settings").connectToStint(password);
stint.defineCommand("increment", { numberOfKeys: 1, lua: "return redis.call('INCR', KEYS[1])" });

/** @param {string[]} words */
async function count([kind, key]) {
  switch (kind) {
    case "limit": return MANY - (await stint.call("LIMIT", "many", key))[2];
    case "all": return MANY - (await stint.call("LIMITALL", "many", key, 1, "jobs", "other-" + key, 1, "ID", "job"))[3][0][3];
    case "script": return stint.increment(key);
    case "batch": return (await stint.multi().incrby(key, 3).incrby(key, -2).exec())[1][1];
  }
  return (await stint.call("LIMIT", "api", kind))[0];
}

require("readline").createInterface({ input: process.stdin }).on("line", (line) => {
  count(line.split(" ")).then((n) => console.log("ok", String(n)), (error) => console.log(JSON.stringify(String(error))));
});
