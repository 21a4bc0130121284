// A web server that checks each request with a file of docs/redis-clients/single.
const { check } = require("./node-redis-limiter.js");

const server = require("http").createServer(async (request, response) => {
  try {
    const { allowed, waitMs } = await check("alice");
    if (!allowed) response.writeHead(429, { "Retry-After": Math.ceil(waitMs / 1000) });
  } catch (error) {
    console.warn("not limited:", error.message);
  }
  response.end();
});

// Until the client has connected, checks fail open, so the first request of a test would pass uncounted.
function listenOnceConnected() {
  check("start").then(() => server.listen(8000, "127.0.0.1"), () => setTimeout(listenOnceConnected, 10));
}
listenOnceConnected();
