// Tracks a request's charges across middleware layers, so that a counter checked by several layers is charged once.
import { stripTier } from "../names.js";
import type { Limit, Limits, Result } from "../result.js";

/** One limit's item in the RateLimit fields of a check. */
export interface HeaderItem {
  name: string;
  headers: Result["headers"];
}

/** A check that has allowed the request. */
export interface LayerCharge {
  /** Identifies the limiter. */
  owner: object;
  /** The check's limits. Each `cost` is the total that all layers have charged to that counter so far. */
  totals: Limits;
  headers: Result["headers"];
  /** The request has since been dispatched again as a subrequest, which is charged separately. */
  isStale: boolean;
  earlier: LayerCharge | undefined;
}

/** What the layers of one request share. */
export interface Dispatch {
  /** The most recent charge. */
  latest: LayerCharge | undefined;
}

/** Returns the most recent charge that one limiter has made since the request was last dispatched. */
export function findOwnLayer(dispatch: Dispatch, owner: object): LayerCharge | undefined {
  let layer = dispatch.latest;
  while (layer && layer.owner !== owner) layer = layer.earlier;
  return layer?.isStale ? undefined : layer;
}

export function recordLayer(dispatch: Dispatch, owner: object, totals: Limits, headers: Result["headers"]): void {
  dispatch.latest = { owner, totals, headers, isStale: false, earlier: dispatch.latest };
}

/**
 * Marks the charges as stale, so that a subrequest that reuses the request and response objects is charged again. The records are
 * kept so that the subrequest can replace their RateLimit items.
 */
export function forgetCharges(dispatch: Dispatch): void {
  for (let layer = dispatch.latest; layer && !layer.isStale; layer = layer.earlier) layer.isStale = true;
}

/**
 * Subtracts earlier layers' charges. Returns the limits still to check (`due`), their cumulative costs after that check
 * (`totals`), and the header items that the check supersedes (`outdated`).
 */
export function subtractCharges(latest: LayerCharge, owner: object, limits: Limits): { due: Limits; totals: Limits; outdated: HeaderItem[] } {
  const due: Required<Limit>[] = [];
  const totals: Required<Limit>[] = [];
  const outdated: HeaderItem[] = [];
  for (const limit of limits) {
    const found = findCharge(latest, owner, limit);
    const charge = found?.layer.isStale ? undefined : found?.layer.totals[found.index];
    // A different tier has a different limit, which may deny the request even at cost 0.
    if (charge && charge.cost >= limit.cost && charge.policy === limit.policy) continue;
    const charged = charge?.cost ?? 0;
    due.push({ ...limit, cost: Math.max(0, limit.cost - charged) });
    totals.push({ ...limit, cost: Math.max(limit.cost, charged) });
    if (found) outdated.push({ name: headerItemName(found.layer.totals, found.index), headers: found.layer.headers });
  }
  return { due, totals, outdated };
}

/** Lowers a counter's total by the units of a refund. `latest` is the limiter's most recent charge. */
export function deductRefund(latest: LayerCharge, limit: Limit, units: number): void {
  const { layer, index } = findCharge(latest, latest.owner, limit)!;
  const total = layer.totals[index]!;
  layer.totals = layer.totals.with(index, { ...total, cost: total.cost - units });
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
