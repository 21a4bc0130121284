// The adapters must compile as each framework's users write them.
import { Controller, UseInterceptors } from "@nestjs/common";
import { Hono } from "hono";
import type { Limiter } from "stint";
import { rateLimit as expressLimit } from "stint/express";
import { rateLimit as fetchLimit, secretHeader } from "stint/fetch";
import { rateLimit as honoLimit } from "stint/hono";
import { rateLimit as nestLimit } from "stint/nest";

type User = { id: string; plan: string };
declare const limiter: Limiter;
const apiKey = secretHeader("X-Api-Key");
const address = () => "203.0.113.7";

expressLimit({ limiter, policy: "api", key: (req) => req.headers["x-user"] });

const app = new Hono<{ Variables: { user: User } }>();
app.use(honoLimit({ limiter, address, policy: (c) => `api@${c.get("user").plan}`, key: (c) => c.get("user").id }));
app.get("/:id", honoLimit({ limiter, address, policy: "api", key: apiKey }), (c) => c.text(c.req.param("id") + c.get("user").id));
// @ts-expect-error -- the address is required
honoLimit({ limiter, policy: "api" });

type RouteContext = { params: Promise<{ id: string }> };
type RichRequest = Request & { nextUrl: URL };
export const GET: (request: RichRequest, context: RouteContext) => Promise<Response> = fetchLimit(
  { limiter, address, policy: "api", key: apiKey, skip: (request) => request.method === "HEAD" },
  async (request: RichRequest, { params }: RouteContext) => Response.json([request.nextUrl, await params]),
);
export const PUT = fetchLimit({ limiter, address: (request) => request.headers.get("X-Real-Ip"), policy: "api", key: apiKey }, (request) => new Response(request.body));

@Controller()
@UseInterceptors(nestLimit({ limiter, policy: (req) => `api@${req.user.plan}`, key: apiKey }))
@UseInterceptors(nestLimit<{ user: User }>({ limiter, policy: "api", key: (req) => req.user.id }))
export class Routes {}
