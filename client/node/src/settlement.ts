import { InvalidRequest, StintError, Unavailable } from "./errors.js";
import { counterName } from "./names.js";
import { byFailureMode } from "./result.js";
import { Call, RESENT_TTL_MS, type Transport } from "./transport.js";

/** For how long the server remembers a SETTLE, and a receipt without a TTL. */
export const SETTLED_MS = 30_000;

/** Why a settlement was given up. */
export type UnsettledReason = "expired" | "unknown" | "queue_full" | "closed" | "rejected";

export type Outcome = "done" | UnsettledReason;

/**
 * - `bill`: the request was allowed, so it must have a receipt.
 * - `cancel`: it costs nothing, and may never have arrived.
 * - `lease`: a lease ends by SETTLE. If that fails it expires, and no bill is wrong.
 * - `release`: likewise by RELEASE, which keeps any other charge.
 */
export type Kind = "bill" | "cancel" | "lease" | "release";

/** The life of a request's receipts. */
export interface Life {
  /** By the monotonic clock. */
  earliestEnd: number;
  latestEnd: number;
  /**
   * A request with the same ID that is sent until then finds a receipt, if there ever was one. It is by the wall clock,
   * which also runs while the machine is suspended.
   */
  resendUntil: number;
}

/** A repeat does not renew a receipt, so the first attempt that may have been applied counts as well as the last. */
export function measureLife(call: Call, uncertain: boolean): Life {
  const first = call.firstUncertain ?? call;
  // A resend has a longer TTL, and a frozen node applies an attempt whenever it wakes.
  const longestMs = uncertain ? Math.max(call.repeatMs, RESENT_TTL_MS) : call.repeatMs;
  return {
    earliestEnd: first.sentMonotonic + call.repeatMs,
    latestEnd: call.sentMonotonic + longestMs,
    resendUntil: first.sentAt + call.repeatMs - Math.min(1000, call.repeatMs / 2),
  };
}

/** The commands that give one counter the final cost of one request. */
export class Settlement {
  /** The key on the server. */
  readonly name: string;
  cost = 0;
  /** By how many units the bill is wrong without this settlement. */
  stake = 0;
  /**
   * A claim is a request of cost 0 that makes sure of a receipt. SETTLE can then charge the whole cost, and an attempt that
   * arrives late conflicts with it and charges nothing.
   */
  needsClaim = false;

  /** The last error. */
  error?: StintError;
  /** The server has replied that it does not know the ID. */
  gone = false;
  /** The command that is under way. */
  call?: Call;

  // These belong to Backlog.
  outcome?: Outcome;
  /** From when it is queued. */
  order?: number;

  /** When a claim found that the request had no receipt. */
  #absentAt?: number;
  /** Since when a SETTLE may have been applied. */
  #doubt = Infinity;

  /** @param policy with its tier, or "" for a throttle. */
  constructor(public kind: Kind, readonly policy: string, readonly key: string, readonly id: string, readonly life: Life) {
    this.name = policy === "" ? key : counterName(policy, key);
  }

  get endsLease(): boolean {
    return this.kind === "lease" || this.kind === "release";
  }

  /** Reports whether the bill may be right already. A request that is cancelled may never have been charged. */
  get maybeApplied(): boolean {
    const underWay = this.call?.name === "settle" && this.call.sentAt > 0;
    return this.kind === "cancel" || this.#doubt < Infinity || underWay;
  }

  /** Sends the commands that are left, once. Returns nothing if an outage calls for another attempt. */
  async attempt(transport: Transport): Promise<Outcome | undefined> {
    // Later, a receipt may have come and gone, and the request would be charged twice.
    const tooLate = Date.now() >= this.life.resendUntil || performance.now() >= this.life.earliestEnd;
    if (this.needsClaim && !(this.kind === "bill" && tooLate)) {
      const error = this.#applyClaim(await this.#send(transport, this.#makeClaim()));
      if (error) return this.#noteError(error);
      if (this.outcome) return undefined;
    }
    const release = this.kind === "release";
    const call = release ? new Call("release", [this.name, this.id], SETTLED_MS) : new Call("settle", [this.name, this.id, String(this.cost)], SETTLED_MS);
    const reply = await this.#send(transport, call);
    this.#doubt = Math.min(this.#doubt, call.firstUncertain?.sentMonotonic ?? Infinity);
    return this.#applySettle(reply);
  }

  #makeClaim(): Call {
    const call = new Call("limit", [this.policy, this.key, "0", "FORCE", "ID", this.id], SETTLED_MS);
    if (this.kind !== "bill") return call;
    call.args.push("TTL", `${Math.ceil(Math.max(this.life.latestEnd - performance.now(), SETTLED_MS) / 1000)}s`);
    call.expires = this.life.resendUntil;
    return call;
  }

  async #send(transport: Transport, call: Call): Promise<unknown> {
    call.background = true;
    this.call = call;
    const reply = await transport.send(call).catch((error: StintError) => error);
    this.call = undefined;
    return reply;
  }

  /** Returns an error if SETTLE cannot follow. */
  #applyClaim(reply: unknown): StintError | undefined {
    if (Array.isArray(reply) && byFailureMode(reply[5] as string)) return new Unavailable("a failure mode of the server has answered");
    if (reply instanceof Unavailable) return reply;
    // After any other error of a cancellation's claim, its SETTLE tells.
    if (this.kind === "bill" && reply instanceof StintError) {
      if (!(reply instanceof InvalidRequest)) return reply;
      // No conflict with a receipt: the algorithm has no FORCE. A place in a queue is of no use afterwards.
      if (!reply.message.includes("this ID")) this.kind = "lease";
    }
    if (Array.isArray(reply) && Number(reply[0]) !== 0) this.#absentAt = performance.now();
    this.needsClaim = false;
    return undefined;
  }

  #applySettle(reply: unknown): Outcome | undefined {
    // The key is invalid or of another algorithm, so it was not charged.
    if (reply instanceof InvalidRequest && (this.kind === "cancel" || this.kind === "release")) return "done";
    if (reply instanceof StintError) return this.#noteError(reply);
    const now = performance.now();
    this.gone = Number(reply) === 0;
    if (this.kind === "cancel") {
      const absentAt = this.#absentAt ?? (this.gone ? now : -Infinity);
      return absentAt > this.life.earliestEnd ? "expired" : "done";
    }
    if (this.kind !== "bill" || !this.gone) return "done";
    if (now < this.#doubt + SETTLED_MS - 1000) this.#doubt = Infinity; // the server would remember that attempt
    return "unknown";
  }

  #noteError(error: StintError): Outcome | undefined {
    this.error = error;
    return error instanceof Unavailable ? undefined : "rejected";
  }
}
