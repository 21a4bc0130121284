// An application for the failure table. See cmd/stint/e2e/conformance/failure_packages_test.go.
import express from "express";
import { AuthError, Denied, Limiter, Unavailable, UnknownPolicy } from "stint";
import { rateLimit } from "stint/express";

const [, address, server] = process.argv.slice(2);
const [host, port] = address.split(":");

const limits = ["X-First", "X-Second"].map((header, i) => ({
  policy: (req) => req.get("X-Forwarded-Host").split(".")[i],
  key: (req) => req.get(header),
}));
const limitsOf = (req) => limits.map(({ policy, key }) => ({ policy: policy(req), key: key(req), cost: 1 }));
const respond = (res, { status, headers }) => res.status(status).set(headers).end();

function createRoutes(limiter) {
  const routes = express.Router();
  routes.post("/default", rateLimit({ limiter, limits }), (req, res) => res.end());
  routes.post("/open", rateLimit({ limiter, limits, fail: "open" }), (req, res) => res.end());
  routes.post("/limit", async (req, res) => respond(res, await limiter.limit(limitsOf(req))));
  routes.post("/reserve", async (req, res) => {
    await limiter.reserve(limitsOf(req), () => {});
    res.end();
  });
  routes.post("/require", async (req, res) => {
    const raised = await limiter.require(...req.get("X-Policies").split(" ")).then(() => "nothing", nameError);
    res.set("X-Raised", raised).end();
  });
  return routes;
}

function nameError(error) {
  return [UnknownPolicy, AuthError].find((kind) => error instanceof kind)?.name ?? String(error);
}

const instances = new Map();
const app = express();
app.use((req, res, next) => {
  const name = req.get("X-Instance") || server;
  if (!instances.has(name)) instances.set(name, createRoutes(new Limiter(name.split(" ").at(-1))));
  instances.get(name)(req, res, next);
});
app.use((error, req, res, next) => {
  if (error instanceof Denied) respond(res, error.result);
  else if (error instanceof Unavailable) res.status(503).end();
  else next(error);
});
// The test must never reuse a connection just as this server closes it.
app.listen(Number(port), host).keepAliveTimeout = 0;
