// Reserves and settles through ioredis, with its default retries.
const password = process.env.PASSWORD;
const sentinels = process.argv.slice(2).map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const stint = new (require("ioredis").Redis)({ sentinels, name: "mymaster", password, sentinelPassword: password });

require("readline").createInterface({ input: process.stdin }).on("line", async (line) => {
  const [customer, id, estimate, cost] = line.split(" ");
  let errors = 0;
  /** @type {(command: string, ...words: string[]) => Promise<any>} */
  const send = async (command, ...words) => {
    for (; ; errors++) {
      try {
        return await stint.call(command, ...words);
      } catch (error) {
        console.error(String(error));
        await require("timers/promises").setTimeout(50);
      }
    }
  };
  const [, , , limits] = await send("LIMITALL", "tokens", customer, estimate, "ID", id, "budget", customer, estimate, "ID", id, "TTL", "10m");
  const [tokens, budget] = await send("SETTLE", `tokens:${customer}`, id, cost, `budget:${customer}`, id, cost);
  console.log(`${limits[0][6]} ${tokens} ${budget} ${errors}`);
});
