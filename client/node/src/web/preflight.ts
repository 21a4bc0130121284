// A CORS preflight is charged only if it reaches a handler. Often only the response reveals that, so a preflight runs unchecked
// and is charged afterwards if needed. Its address is then marked: later preflights from that address are checked first, and
// refunded if no handler runs.
import type { IncomingMessage } from "node:http";
import { clock } from "../clock.js";
import { makeWeakField } from "../weakfield.js";
import { sleep } from "../timers.js";
import { type CorsFault, type HandlerEvidence, type Outcome, watchPreflightOutcome } from "./outcome.js";
import { isClosed, type Target } from "./response.js";

/**
 * The max number of marked addresses plus unchecked preflights in flight. It bounds how many handlers a caller can run unchecked
 * by rotating addresses.
 */
const MAX_MARKS = 16;
/** How long every address counts as marked once MAX_MARKS is reached. */
const ALL_MARKED_MS = 3_600_000;
/** How long a preflight waits for its turn to run unchecked. */
const MAX_WAIT_MS = 1000;

/** Reports whether a request is one that a browser sends as a preflight, which has no body and no credentials. */
export function isPreflight(incoming: IncomingMessage & { stream?: { endAfterHeaders?: boolean } }): boolean {
  if (incoming.method !== "OPTIONS") return false;
  const { headers } = incoming;
  const hasBody = Number(headers["content-length"] ?? 0) !== 0 || headers["transfer-encoding"] !== undefined || incoming.stream?.endAfterHeaders === false;
  const hasCredentials = headers.authorization !== undefined || Boolean(headers.cookie);
  return headers.origin !== undefined && headers["access-control-request-method"] !== undefined && !hasBody && !hasCredentials;
}

/** The preflights of one limiter. */
export class Preflights {
  /** The keys of the addresses whose preflights have reached a handler. */
  readonly #marks = new Set<string>();
  /** The monotonic time until which every address counts as marked. */
  #allMarkedUntil: number | undefined;
  /** The addresses that have an unchecked preflight in flight. */
  readonly #turns = new Set<string>();
  /** For each address, the preflights that wait for a turn, in order of arrival. No queue is empty. */
  readonly #queues = new Map<string, Set<AbortController>>();
  readonly #running = makeWeakField<IncomingMessage, Preflight>();

  /** Returns the preflight that an earlier layer has begun. */
  find(incoming: IncomingMessage): Preflight | undefined {
    return this.#running.get(incoming);
  }

  /** Waits for the address's turn, and begins to watch the response. Returns nothing if the caller has gone by then. */
  async begin(target: Target, address: string, warn: (fault: CorsFault | "all marked") => void): Promise<Preflight | undefined> {
    const { incoming, response } = target;
    let hasTurn = await this.#takeTurn(address);
    const endTurn = () => {
      if (hasTurn) this.#passTurn(address);
      hasTurn = false;
    };
    if (isClosed(incoming, response)) {
      endTurn();
      return undefined;
    }
    const preflight = new Preflight(!hasTurn, endTurn, () => this.#markAddress(address, warn));
    this.#running.set(incoming, preflight);
    watchPreflightOutcome(target, preflight.evidence, warn, (outcome) => preflight.end(outcome));
    return preflight;
  }

  /**
   * Reports whether the preflight may run unchecked. Each address runs one at a time, so a flood runs at most one handler beyond
   * its limit.
   */
  async #takeTurn(address: string): Promise<boolean> {
    if (this.#isMarked(address)) return false;
    if (this.#hasCapacity() && !this.#turns.has(address)) {
      this.#turns.add(address);
      return true;
    }
    const waiter = new AbortController();
    this.#queues.set(address, (this.#queues.get(address) ?? new Set<AbortController>()).add(waiter));
    await sleep(MAX_WAIT_MS, waiter.signal).catch(() => {});
    this.#dequeue(address, waiter);
    return waiter.signal.reason === true;
  }

  #passTurn(ended: string): void {
    this.#turns.delete(ended);
    for (const [address, queue] of this.#queues) {
      if (!this.#hasCapacity()) return;
      if (this.#turns.has(address)) continue;
      const [waiter] = queue;
      this.#turns.add(address);
      // Move the address to the back, so that a flood from one address does not starve the others.
      this.#queues.delete(address);
      this.#queues.set(address, queue);
      this.#dequeue(address, waiter!);
      waiter!.abort(true);
    }
  }

  #dequeue(address: string, waiter: AbortController): void {
    const queue = this.#queues.get(address);
    queue?.delete(waiter);
    if (queue?.size === 0) this.#queues.delete(address);
  }

  #hasCapacity(): boolean {
    return this.#marks.size + this.#turns.size < MAX_MARKS;
  }

  #isMarked(address: string): boolean {
    if (this.#allMarkedUntil !== undefined && clock.readMonotonic() >= this.#allMarkedUntil) {
      this.#allMarkedUntil = undefined;
      this.#marks.clear();
    }
    return this.#allMarkedUntil !== undefined || this.#marks.has(address);
  }

  #markAddress(address: string, warn: (fault: "all marked") => void): void {
    if (this.#isMarked(address)) return;
    this.#marks.add(address);
    const marksAll = this.#marks.size === MAX_MARKS;
    if (marksAll) {
      this.#allMarkedUntil = clock.readMonotonic() + ALL_MARKED_MS;
      warn("all marked");
    }
    for (const marked of marksAll ? [...this.#queues.keys()] : [address]) {
      this.#queues.get(marked)?.forEach((waiter) => waiter.abort(false));
      this.#queues.delete(marked);
    }
  }
}

/** The state of one preflight, shared by all middleware layers of a limiter. */
export class Preflight {
  /** Evidence from each layer. Layers can belong to different frameworks, each of which knows only its own routes. */
  readonly evidence: HandlerEvidence[] = [];
  readonly #endTurn: () => void;
  readonly #markAddress: () => void;
  /** What each layer does once the outcome is known. */
  #entries: { layer: object; charge?: () => Promise<void>; refund?: () => void }[] = [];
  #outcome?: Outcome;
  #denied = false;
  readonly #waiters: ((isFree: boolean) => void)[] = [];

  constructor(public isCheckedFirst: boolean, endTurn: () => void, mark: () => void) {
    this.#endTurn = endTurn;
    this.#markAddress = mark;
  }

  /** Charges the preflight if it reaches a handler. */
  chargeIfHandled(layer: object, charge: () => Promise<void>): void {
    this.#entries.push({ layer, charge });
    this.#chargeOrRefund();
  }

  refundIfFree(layer: object, refund: () => void): void {
    this.#entries.push({ layer, refund });
    this.#chargeOrRefund();
  }

  /** Resolves once the outcome is known. */
  isFree(): Promise<boolean> {
    if (this.#outcome) return Promise.resolve(this.#outcome === "free");
    return new Promise((resolve) => this.#waiters.push(resolve));
  }

  /** Removes a layer that knows that a handler is about to run. Reports whether the layer has yet to check the preflight. */
  removeLayer(layer: object): boolean {
    const unchecked = this.#entries.some((entry) => entry.layer === layer && entry.charge);
    this.#entries = this.#entries.filter((entry) => entry.layer !== layer);
    if (this.#entries.length === 0) {
      this.isCheckedFirst = true; // the turn ends here, so any later layer must check first
      this.#endTurn();
    }
    return unchecked;
  }

  /** Records that a layer denied the preflight. No handler wrote that response, so the address is not marked. */
  noteDenial(): void {
    this.#denied = true;
  }

  end(outcome: Outcome): void {
    this.#outcome = outcome;
    for (const resolve of this.#waiters) resolve(outcome === "free");
    this.#chargeOrRefund();
    this.#endTurn();
  }

  #chargeOrRefund(): void {
    if (this.#outcome === undefined) return;
    const entries = this.#entries.splice(0);
    if (this.#outcome !== "handler") return entries.forEach(({ refund }) => refund?.());
    if (entries.length > 0 && !this.#denied) this.#markAddress();
    void this.#chargeInOrder(entries);
  }

  /** Runs the charges sequentially, because each layer must see the earlier layers' charges. */
  async #chargeInOrder(entries: { charge?: () => Promise<void> }[]): Promise<void> {
    for (const { charge } of entries) await charge?.();
  }
}
