// What the layers of middleware have charged one request, so that a counter that several of them check is charged once.
import type { IncomingMessage, ServerResponse } from "node:http";
import { stripTier } from "../names.js";
import type { Limit, Limits, Result } from "../result.js";
import { makeWeakField } from "../weakfield.js";
import type { Reply, Target } from "./response.js";

/** One limit's item in the RateLimit fields of a check. */
export interface HeaderItem {
  name: string;
  headers: Result["headers"];
}

/** A check that has allowed the request. */
export interface LayerCharge {
  /** Stands for the limiter. */
  owner: object;
  /** The limits of the check, each with all that its counter has been charged so far. */
  totals: Limits;
  headers: Result["headers"];
  /** Fastify's reply, if this layer or an earlier one has set its headers there. */
  reply: Reply | undefined;
  incoming: IncomingMessage;
  /** The request has been dispatched again since, and pays anew. */
  isStale: boolean;
  earlier: LayerCharge | undefined;
}

const layers = makeWeakField<ServerResponse, LayerCharge>();

/** Returns the latest layer of a request. A subrequest has a message or a response of its own. */
export function findLatestLayer({ incoming, response }: Target): LayerCharge | undefined {
  const layer = layers.get(response);
  return layer?.incoming === incoming ? layer : undefined;
}

export function recordLayer(target: Target, owner: object, totals: Limits, headers: Result["headers"]): void {
  const { incoming, response, reply } = target;
  const earlier = findLatestLayer(target);
  layers.set(response, { owner, totals, headers, reply: reply ?? earlier?.reply, incoming, isStale: false, earlier });
}

/** Makes a subrequest with the same message and response pay. The layers stay, so that it replaces their RateLimit items. */
export function forgetCharges(response: ServerResponse): void {
  for (let layer = layers.get(response); layer && !layer.isStale; layer = layer.earlier) layer.isStale = true;
}

/** Returns the limits that are still `due`, their `totals` after that check, and the items that it makes `outdated`. */
export function subtractCharges(latest: LayerCharge, owner: object, limits: Limits): { due: Limits; totals: Limits; outdated: HeaderItem[] } {
  const due: Required<Limit>[] = [];
  const totals: Required<Limit>[] = [];
  const outdated: HeaderItem[] = [];
  for (const limit of limits) {
    const found = findCharge(latest, owner, limit);
    const charge = found?.layer.isStale ? undefined : found?.layer.totals[found.index];
    // Another tier has another limit, which may deny even at no cost.
    if (charge && charge.cost >= limit.cost && charge.policy === limit.policy) continue;
    const charged = charge?.cost ?? 0;
    due.push({ ...limit, cost: Math.max(0, limit.cost - charged) });
    totals.push({ ...limit, cost: Math.max(limit.cost, charged) });
    if (found) outdated.push({ name: headerItemName(found.layer.totals, found.index), headers: found.layer.headers });
  }
  return { due, totals, outdated };
}

function findCharge(latest: LayerCharge, owner: object, { policy, key }: Limit): { layer: LayerCharge; index: number } | undefined {
  const name = stripTier(policy);
  for (let layer: LayerCharge | undefined = latest; layer; layer = layer.earlier) {
    const index = layer.owner === owner ? layer.totals.findIndex((other) => other.key === key && stripTier(other.policy) === name) : -1;
    if (index >= 0) return { layer, index };
  }
  return undefined;
}

/** As on the server, an inline limit is named after its algorithm, and a repeated name gets a number. */
function headerItemName(limits: Limits, index: number): string {
  const names = limits.slice(0, index + 1).map(({ policy }) => stripTier(policy).split(":", 1)[0]!);
  const count = names.filter((name) => name === names[index]).length;
  return count > 1 ? `${names[index]}-${count}` : names[index]!;
}
