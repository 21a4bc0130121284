// Checks a request with node-redis, at one address of stint.
// See docs/reference/redis-clients.md#one-address.
const { createClient } = require("redis");

const stint = createClient({
  url: "redis://localhost:6390",
  disableOfflineQueue: true, // fail fast while stint is down
});
stint.on("error", () => {}); // it reconnects by itself
stint.connect();

/**
 * Sends LIMIT with a reply timeout, which node-redis lacks.
 * @param {string} user
 */
async function check(user) {
  const late = new Promise((_, reject) => setTimeout(reject, 1000, new Error("no reply in a second")));
  const [allowed, , , waitMs] = await Promise.race([stint.sendCommand(["LIMIT", "api", user]), late]);
  return { allowed: allowed === 1, waitMs };
}

module.exports = { check };
