// Calls LIMIT through node-redis for each key that it reads.
const { limit } = require("./node-redis-settings").connectToStint(process.env.PASSWORD);
require("readline").createInterface({ input: process.stdin }).on("line", (key) => {
  limit(key).then(() => console.log("ok"), (error) => console.log(JSON.stringify(String(error))));
});
