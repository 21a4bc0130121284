// Connects ioredis to stint in Redis Cluster mode. Replace the three addresses with your nodes' --cluster-addr.
// See docs/reference/redis-clients.md#redis-cluster.
const { Cluster } = require("ioredis");

/** @param {string | undefined} password */
function connectToStint(password) {
  const stint = new Cluster([7391, 7392, 7393].map((port) => ({ host: "127.0.0.1", port })), {
    slotsRefreshInterval: 1000, // finds new leaders and shards
    slotsRefreshTimeout: 250, // skips a frozen node
    retryDelayOnFailover: 0, // a retry could count twice
    enableOfflineQueue: false, // fail fast while stint is down
    redisOptions: {
      password,
      commandTimeout: 1000,
      connectTimeout: 250,
      autoResendUnfulfilledCommands: false, // a retry could count twice
    },
  });
  stint.on("error", () => {}); // it reconnects by itself
  return stint;
}

module.exports = { connectToStint };
