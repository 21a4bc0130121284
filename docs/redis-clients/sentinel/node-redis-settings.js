// Connects node-redis to stint in Sentinel mode. Replace the three addresses with those of your nodes.
// See docs/reference/redis-clients.md#sentinel.
const { createSentinel } = require("redis");

/** @param {string | undefined} password */
function connectToStint(password) {
  const options = {
    password,
    pingInterval: 250,
    socket: { connectTimeout: 250, socketTimeout: 1000 }, // leaves a frozen leader
  };
  const stint = createSentinel({
    name: "mymaster",
    sentinelRootNodes: [6391, 6392, 6393].map((port) => ({ host: "127.0.0.1", port })),
    nodeClientOptions: options,
    sentinelClientOptions: options,
    maxCommandRediscovers: 0, // a retry could count twice
  });
  stint.on("error", () => {}); // it reconnects by itself
  const connect = () => stint.connect().catch(() => setTimeout(connect, 250)); // except at the start
  connect();

  /**
   * Sends LIMIT with a reply timeout, which node-redis lacks.
   * @param {string} user
   */
  function limit(user) {
    const late = new Promise((_, reject) => setTimeout(reject, 1000, new Error("no reply in a second")));
    return Promise.race([stint.sendCommand(false, ["LIMIT", "api", user]), late]);
  }

  return { stint, limit };
}

module.exports = { connectToStint };
