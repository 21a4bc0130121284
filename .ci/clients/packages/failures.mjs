// An application for the failure table. See cmd/stint/e2e/conformance/failure_packages_test.go.
import express from "express";
import { Denied, Limiter, Unavailable } from "stint";
import { rateLimit } from "stint/express";

const [, address, server] = process.argv.slice(2);
const [host, port] = address.split(":");
const limiter = new Limiter(server);

const limits = ["X-First", "X-Second"].map((header, i) => ({
  policy: (req) => req.get("X-Forwarded-Host").split(".")[i],
  key: (req) => req.get(header),
}));
const limitsOf = (req) => limits.map(({ policy, key }) => ({ policy: policy(req), key: key(req), cost: 1 }));
const respond = (res, { status, headers }) => res.status(status).set(headers).end();

const app = express();
app.post("/middleware", rateLimit({ limiter, limits, fail: "open" }), (req, res) => res.end());
app.post("/limit", async (req, res) => respond(res, await limiter.limit(limitsOf(req))));
app.post("/reserve", async (req, res) => {
  await limiter.reserve(limitsOf(req), () => {});
  res.end();
});
app.use((error, req, res, next) => {
  if (error instanceof Denied) respond(res, error.result);
  else if (error instanceof Unavailable) res.status(503).end();
  else next(error);
});
// The test must never reuse a connection just as this server closes it.
app.listen(Number(port), host).keepAliveTimeout = 0;
