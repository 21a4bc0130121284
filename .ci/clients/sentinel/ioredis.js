// Calls LIMIT through ioredis for each key that it reads.
const password = process.env.PASSWORD;
const stint = new (require("ioredis").Redis)({ password }); // DOCUMENTED
require("readline").createInterface({ input: process.stdin }).on("line", (key) => {
  stint.call("LIMIT", "api", key).then(() => console.log("ok"), (error) => console.log(JSON.stringify(String(error))));
});
