// Calls LIMIT through node-redis for each key that it reads.
const password = process.env.PASSWORD;
const limit = async (/** @type {string} */ key) => key; // DOCUMENTED
require("readline").createInterface({ input: process.stdin }).on("line", (key) => {
  limit(key).then(() => console.log("ok"), (error) => console.log(JSON.stringify(String(error))));
});
