// Calls LIMIT through ioredis for each key that it reads.
const stint = require("./ioredis-settings").connectToStint(process.env.PASSWORD);
require("readline").createInterface({ input: process.stdin }).on("line", (key) => {
  stint.call("LIMIT", "api", key).then(() => console.log("ok"), (error) => console.log(JSON.stringify(String(error))));
});
