import { clock } from "../clock.js";
import { Call, type Lane, RESENT_TTL_MS } from "../connection/call.js";
import { errorKind } from "../connection/replies.js";
import type { Transport } from "../connection/transport.js";
import { isTransient, StintError, Unavailable } from "../errors.js";
import { counterName } from "../names.js";
import { isFailureModeReason } from "../result.js";

/** For how long the server remembers a SETTLE, and a receipt without a TTL. */
export const SETTLED_MS = 30_000;

/** Why a settlement was given up. */
export type UnsettledReason = "expired" | "unknown" | "queue_full" | "closed" | "rejected";

export type Outcome = "done" | UnsettledReason;

/** What follows a reply: the next command at once, the same one after a pause, or the end. */
type Step = "next" | "retry" | Outcome;

/** What the server has of a request under one limit. */
export type State =
  | "charged" // a receipt or a lease, unless that has expired
  | "uncertain" // an attempt may have been applied, or may still arrive
  | "maybe_charged" // perhaps a receipt or a lease; nothing is lost if it has none
  | "maybe_leased" // perhaps a lease, which is to end; any other charge stays
  | "unknown_algorithm" // the same, if the policy limits concurrency
  | "absent" // nothing, and it needs nothing
  | "final"; // its final cost

/** The life of a request's receipts. */
export interface ReceiptLifetime {
  /** By the monotonic clock. */
  earliestEnd: number;
  latestEnd: number;
  /**
   * A request with the same ID that is sent until then finds a receipt, if there ever was one. It is by the wall clock,
   * which also runs while the machine is suspended.
   */
  resendUntil: number;
  /** By the wall clock. */
  reservedAt: number;
}

/** A repeat does not renew a receipt, so the first attempt that may have been applied counts as well as the last. */
export function receiptLifetime(call: Call, uncertain: boolean): ReceiptLifetime {
  const first = call.firstUncertain ?? call;
  // A resend has a longer TTL, and a frozen node applies an attempt whenever it wakes.
  const longestMs = uncertain ? Math.max(call.repeatMs, RESENT_TTL_MS) : call.repeatMs;
  return {
    earliestEnd: first.sentMonotonic + call.repeatMs,
    latestEnd: call.sentMonotonic + longestMs,
    resendUntil: first.sentAt + call.repeatMs - Math.min(1000, call.repeatMs / 2),
    reservedAt: first.sentAt,
  };
}

/**
 * The commands that give one counter the final cost of one request. Its rules are those of
 * client/testdata/settlement.json, which the Go and Python clients run too.
 */
export class Settlement {
  /** The key on the server. */
  readonly name: string;
  cost = 0;
  estimate = 0;
  /** What the bill has without this settlement, if that is known. */
  charged?: number;
  /** It is known to be a lease or a place in a leaky bucket, which are not billed. */
  lease: boolean;
  lane: Lane = "urgent";
  hasTimeout = true;

  /** The last error. */
  error?: StintError;
  /** The server has replied that it does not know the ID. */
  idUnknown = false;
  /** The command that is under way. */
  call?: Call;

  // These belong to Backlog.
  outcome?: Outcome;
  /** From when it is queued. */
  order?: number;
  /** The stake at that time, because a change would break the order of the queue. */
  rank = 0;

  /** Of a SETTLE, which may have been applied. */
  #lostReply = false;
  /** Such as a deleted policy, which matters only if there is no receipt. */
  #claimError?: StintError;

  /** @param policy with its tier, or "" for a throttle. */
  constructor(public state: State, readonly policy: string, readonly key: string, readonly id: string, readonly lifetime: ReceiptLifetime) {
    this.name = policy === "" ? key : counterName(policy, key);
    this.lease = state === "maybe_leased" || state === "unknown_algorithm";
  }

  /** By how many units the bill may be wrong without this settlement. */
  get stake(): number {
    if (this.lease) return 0;
    return this.charged === undefined ? this.cost || this.estimate : Math.abs(this.cost - this.charged);
  }

  get changesBill(): boolean {
    return !this.lease && this.charged !== this.cost;
  }

  /** Reports whether the bill may be right already. A request that is cancelled may never have been charged. */
  get maybeApplied(): boolean {
    const underWay = this.call?.name === "settle" && this.call.sentAt > 0;
    return this.#lostReply || underWay || (this.cost === 0 && this.charged === undefined);
  }

  get #mayHaveExpired(): boolean {
    return clock.readMonotonic() >= this.lifetime.earliestEnd;
  }

  /** Sends the commands that are left, once. Returns nothing if an outage calls for another attempt. */
  async attempt(transport: Transport): Promise<Outcome | undefined> {
    while (!this.outcome) {
      const call = this.nextCommand();
      call.background = true;
      call.lane = this.lane;
      call.hasTimeout = this.hasTimeout;
      this.call = call;
      const reply = await transport.send(call).catch((error: StintError) => error);
      this.call = undefined;
      const step = this.applyReply(call, reply);
      if (step === "retry") break;
      if (step !== "next") return step;
    }
    return undefined;
  }

  nextCommand(): Call {
    // Under another algorithm, RELEASE would drop the receipt, and a delayed attempt would be charged again.
    if (this.state === "unknown_algorithm") return new Call("limit", [this.policy, this.key, "0", "PEEK"], SETTLED_MS);
    if (this.state === "maybe_leased") return new Call("release", [this.name, this.id], SETTLED_MS);
    // Later, a receipt may have come and gone, and the request would be charged twice.
    const tooLate = this.cost > 0 && (clock.readWall() >= this.lifetime.resendUntil || this.#mayHaveExpired);
    if (this.state === "uncertain" && !tooLate) return this.#makeClaim();
    return new Call("settle", [this.name, this.id, String(this.cost)], SETTLED_MS);
  }

  /**
   * A claim is a request of cost 0 that makes sure of a receipt. SETTLE can then charge the whole cost, and an attempt that
   * arrives late conflicts with it and charges nothing.
   */
  #makeClaim(): Call {
    const ttl = `${Math.ceil(Math.max(this.lifetime.latestEnd - clock.readMonotonic(), SETTLED_MS) / 1000)}s`;
    const call = new Call("limit", [this.policy, this.key, "0", "FORCE", "ID", this.id, "TTL", ttl], SETTLED_MS);
    if (this.cost > 0) call.expires = this.lifetime.resendUntil;
    return call;
  }

  /** Takes a reply or a StintError. */
  applyReply(call: Call, reply: unknown): Step {
    const isSettle = call.name === "settle";
    this.#lostReply ||= isSettle && call.uncertain;
    if (Array.isArray(reply) && isFailureModeReason(reply[5] as string)) reply = new Unavailable("a failure mode of the server has answered");
    if (isTransient(reply)) {
      this.error = reply;
      return "retry";
    }
    if (isSettle) return this.#applySettleReply(reply);
    // After an error too: the key is of another algorithm, or the user takes no leases.
    if (call.name === "release") return this.#moveTo("absent");
    if (this.state === "unknown_algorithm") {
      const hasNoLeases = Array.isArray(reply) && reply[6] === undefined;
      return this.#moveTo(hasNoLeases ? "absent" : "maybe_leased");
    }
    const allowed = Array.isArray(reply) && Number(reply[0]) !== 0;
    return allowed ? this.#applyAllowedClaim() : this.#applyFailedClaim(reply);
  }

  #applyAllowedClaim(): Step {
    if (this.charged === undefined && this.#mayHaveExpired) return "expired"; // SETTLE could charge the request a second time
    this.charged = 0;
    // A cancellation leaves the receipt open, to stop a delayed attempt for the whole TTL. A settled one lasts 30 s.
    return this.#moveTo(this.cost > 0 ? "charged" : "absent");
  }

  #applyFailedClaim(reply: unknown): Step {
    const kind = errorKind(reply);
    if (kind === "id_used" || kind === "id_settled") {
      this.charged = kind === "id_used" ? this.estimate : undefined;
      return this.#moveTo("charged");
    }
    if (kind === "cannot_force") this.lease = true; // a lease or a place in a queue is of no use afterwards
    if (this.lease || this.cost === 0) return this.#moveTo("maybe_charged");
    if (reply instanceof StintError) this.#claimError = reply;
    return this.#moveTo("charged");
  }

  #applySettleReply(reply: unknown): Step {
    if (Number(reply) === 1) return this.#moveTo("final");
    if (this.state === "maybe_charged" && errorKind(reply) === "invalid") return this.#moveTo("absent"); // such a key cannot have been charged
    if (errorKind(reply) === "cost_final") this.charged = undefined;
    const error = reply instanceof StintError ? reply : this.#claimError;
    if (error) {
      this.error = error;
      return "rejected";
    }
    this.idUnknown = true;
    if (this.#mayHaveExpired) return "expired";
    return this.state === "maybe_charged" ? this.#moveTo("absent") : "unknown";
  }

  #moveTo(state: State): Step {
    this.state = state;
    return state === "absent" || state === "final" ? "done" : "next";
  }
}
