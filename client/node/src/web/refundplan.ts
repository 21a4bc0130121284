// Decides how much of a request is refunded. If layers share a counter, the highest cost among the layers that do not refund stays
// charged.
import type { Charge } from "../calls/refunds.js";
import { clock } from "../clock.js";
import { counterName } from "../names.js";
import type { Limit, LimitResult, Limits } from "../result.js";
import { makeWeakField } from "../weakfield.js";
import type { Admitter } from "./admission.js";
import type { StatusSource } from "./exchange.js";
import { deductRefund, type Dispatch, findOwnLayer, type LayerCharge } from "./layers.js";

/** A layer's option `refund`. */
interface RefundRule {
  source: StatusSource;
  /** It never rejects. */
  refunds(status: number): Promise<boolean>;
}

/** One layer's part in a request. */
export interface LayerCheck {
  /** The layer's limits at their full costs. */
  limits: Limits;
  rule: RefundRule | undefined;
  onGiveUp: Charge["onGiveUp"];
}

/** A layer's check that was allowed. */
interface AllowedCheck {
  /** The limits that were sent, at the costs that earlier layers have not charged. */
  due: Limits;
  rows: readonly LimitResult[];
}

/** Gets undefined if the layer has denied the request or has got an error. */
export type EndCheck = (allowed: AllowedCheck | undefined) => void;

/** A charge whose layer has asked for a refund. */
interface WithdrawnCharge extends Charge {
  /** The layer's limit, whose cost includes the units that earlier layers have charged. */
  limit: Required<Limit>;
}

const plans = makeWeakField<LayerCharge, RefundPlan>();

/** Returns the plan that an earlier layer of this limiter has begun. */
export function findRefundPlan(dispatch: Dispatch, owner: Admitter): RefundPlan | undefined {
  const layer = findOwnLayer(dispatch, owner);
  return layer && plans.get(layer);
}

/**
 * Collects the choices of a request's layers under one limiter, from the first layer that has the option `refund`. The layers
 * before that one need no entry, because later layers charge only what exceeds their costs.
 *
 * Nothing is sent until every layer has chosen, so that each charge gets one REFUND. Two partial refunds could together give
 * back units that have refilled.
 */
export class RefundPlan {
  readonly #dispatch: Dispatch;
  readonly #owner: Admitter;
  /** For each counter, the highest cost among the layers that do not refund. */
  readonly #keptCosts = new Map<string, number>();
  readonly #withdrawn: WithdrawnCharge[] = [];
  /** The layers that wait for their check, for the status or for their rule. */
  #undecided = 0;
  #latest?: LayerCharge;

  constructor(dispatch: Dispatch, owner: Admitter) {
    this.#dispatch = dispatch;
    this.#owner = owner;
  }

  /** Adds a layer that is about to send its check. */
  beginCheck(check: LayerCheck): EndCheck {
    const startedAt = clock.readMonotonic();
    this.#undecided++;
    return (allowed) => {
      if (!allowed) return this.#endLayer();
      this.#latest = findOwnLayer(this.#dispatch, this.#owner)!;
      plans.set(this.#latest, this);
      this.#chooseByStatus(check, allowed, startedAt);
    };
  }

  #chooseByStatus({ limits, rule, onGiveUp }: LayerCheck, { due, rows }: AllowedCheck, startedAt: number): void {
    if (!rule) {
      this.#keepCosts(limits);
      return this.#endLayer();
    }
    const applyRule = async (status: number) => {
      const refunds = await rule.refunds(status);
      if (refunds) this.#withdrawn.push(...listCharges(limits, due, rows).map((charge) => ({ ...charge, startedAt, onGiveUp })));
      else this.#keepCosts(limits);
      this.#endLayer();
    };
    rule.source.onStatus((status) => this.#owner.refunds.trackWork(applyRule(status)));
  }

  #keepCosts(limits: Limits): void {
    for (const { policy, key, cost } of limits) {
      const counter = counterName(policy, key);
      this.#keptCosts.set(counter, Math.max(cost, this.#keptCosts.get(counter) ?? 0));
    }
  }

  #endLayer(): void {
    this.#undecided--;
    if (this.#undecided > 0) return;
    for (const charge of this.#withdrawn.splice(0)) this.#refundExcess(charge);
  }

  #refundExcess(charge: WithdrawnCharge): void {
    const { limit } = charge;
    const counter = counterName(charge.policy, charge.key);
    const units = Math.min(charge.units, limit.cost - (this.#keptCosts.get(counter) ?? 0));
    if (units <= 0) return;
    // A layer can still follow, as when a timeout has responded before the layer's turn. That layer must not rely on these units.
    deductRefund(this.#latest!, limit, units);
    this.#owner.refunds.sendRefund(charge, units);
  }
}

function listCharges(limits: Limits, due: Limits, rows: readonly LimitResult[]): Omit<WithdrawnCharge, "startedAt" | "onGiveUp">[] {
  return due.flatMap(({ policy, key, cost }, i) => {
    if (!isRefundable(rows[i]!)) return [];
    const limit = limits.find((other) => other.policy === policy && other.key === key)!;
    return [{ policy, key, units: cost, limit }];
  });
}

/**
 * Reports whether a limit was charged in a way that REFUND undoes. `repeat` means that an earlier attempt of the same check was
 * charged. An exempt key, an excess in shadow mode and a failure mode take no units, and a lease is released instead.
 */
function isRefundable({ reason, lease }: LimitResult): boolean {
  return (reason === "ok" || reason === "repeat") && lease === undefined;
}
