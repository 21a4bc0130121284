// Connects ioredis to stint in Sentinel mode. Replace the three addresses with those of your nodes.
// See docs/reference/redis-clients.md#sentinel.
const { Redis } = require("ioredis");

/** @param {string | undefined} password */
function connectToStint(password) {
  const stint = new Redis({
    name: "mymaster",
    sentinels: [6391, 6392, 6393].map((port) => ({ host: "127.0.0.1", port })),
    password,
    sentinelPassword: password,
    commandTimeout: 1000,
    connectTimeout: 250,
    sentinelCommandTimeout: 250, // skips a frozen node
    socketTimeout: 1000, // leaves a frozen leader
    autoResendUnfulfilledCommands: false, // a retry could count twice
    enableOfflineQueue: false, // fail fast while stint is down
  });
  stint.on("error", () => {}); // it reconnects by itself
  return stint;
}

module.exports = { connectToStint };
