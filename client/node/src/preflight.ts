// A CORS preflight is free unless it reaches a handler. Often only its response tells, so it passes unchecked and is
// charged afterwards. Its address is then marked, and has its preflights checked first and refunded if they were free.
import type { IncomingMessage } from "node:http";
import type { Target } from "./fields.js";
import { addRecent } from "./modes.js";
import { type Evidence, type Outcome, watchOutcome } from "./outcome.js";
import { isClosed } from "./response.js";
import { sleep } from "./timers.js";

const MAX_MARKS = 10_000;
/** The longest wait for the outcome of an address's unchecked preflight. */
const WAIT_MS = 1000;

/** Reports whether a request is one that a browser sends as a preflight, which has no body and no credentials. */
export function isPreflight(incoming: IncomingMessage & { stream?: { endAfterHeaders?: boolean } }): boolean {
  if (incoming.method !== "OPTIONS") return false;
  const { headers } = incoming;
  const hasBody = Number(headers["content-length"] ?? 0) !== 0 || headers["transfer-encoding"] !== undefined || incoming.stream?.endAfterHeaders === false;
  const hasCredentials = headers.authorization !== undefined || headers.cookie !== undefined;
  return headers.origin !== undefined && headers["access-control-request-method"] !== undefined && !hasBody && !hasCredentials;
}

/** The preflights of one limiter. */
export class Preflights {
  /** The keys of the addresses whose preflights have reached a handler, from the least recently used on. */
  readonly #marks = new Set<string>();
  /** For each address that has an unchecked preflight, those that wait for its outcome, in order of arrival. */
  readonly #queues = new Map<string, Set<AbortController>>();
  readonly #running = new WeakMap<IncomingMessage, Preflight>();

  /** Returns the preflight that an earlier layer has begun. */
  find(incoming: IncomingMessage): Preflight | undefined {
    return this.#running.get(incoming);
  }

  /** Waits for the address's turn, and begins to watch the response. Returns nothing if the caller has gone by then. */
  async begin(target: Target, address: string, onLateCors: () => void): Promise<Preflight | undefined> {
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
    const preflight = new Preflight(!hasTurn, endTurn, () => addRecent(this.#marks, address, MAX_MARKS));
    this.#running.set(incoming, preflight);
    watchOutcome(target, preflight.evidence, (outcome) => {
      if (outcome === "late CORS") onLateCors();
      preflight.end(outcome);
    });
    return preflight;
  }

  /** Reports whether the preflight may pass unchecked. One at a time does, so a flood runs one handler beyond its limit at most. */
  async #takeTurn(address: string): Promise<boolean> {
    if (this.#marks.has(address)) {
      addRecent(this.#marks, address, MAX_MARKS);
      return false;
    }
    const queue = this.#queues.get(address);
    if (!queue) {
      this.#queues.set(address, new Set());
      return true;
    }
    const waiter = new AbortController();
    queue.add(waiter);
    await sleep(WAIT_MS, waiter.signal).catch(() => {});
    queue.delete(waiter);
    return waiter.signal.reason === true;
  }

  #passTurn(address: string): void {
    const queue = this.#queues.get(address)!;
    const marked = this.#marks.has(address);
    for (const waiter of queue) {
      queue.delete(waiter);
      waiter.abort(!marked);
      if (!marked) return;
    }
    this.#queues.delete(address);
  }
}

/** One preflight, in all layers of a limiter. */
export class Preflight {
  /** Layers can be of different frameworks, each of which knows only its own routes. */
  readonly evidence: Evidence[] = [];
  readonly #endTurn: () => void;
  readonly #mark: () => void;
  /** What each layer does once the outcome is known. */
  #entries: { layer: object; charge?: () => Promise<void>; refund?: () => void }[] = [];
  #outcome?: Outcome;
  #denied = false;

  constructor(public isCheckedFirst: boolean, endTurn: () => void, mark: () => void) {
    this.#endTurn = endTurn;
    this.#mark = mark;
  }

  /** Charges the preflight if it reaches a handler. */
  defer(layer: object, charge: () => Promise<void>): void {
    this.#entries.push({ layer, charge });
    this.#runEntries();
  }

  refundIfFree(layer: object, refund: () => void): void {
    this.#entries.push({ layer, refund });
    this.#runEntries();
  }

  /** Takes a layer out, because it knows that a handler is next. Reports whether it still has to check the preflight. */
  withdraw(layer: object): boolean {
    const unchecked = this.#entries.some((entry) => entry.layer === layer && entry.charge);
    this.#entries = this.#entries.filter((entry) => entry.layer !== layer);
    if (this.#entries.length === 0) {
      this.isCheckedFirst = true; // by any later layer, which has no turn
      this.#endTurn();
    }
    return unchecked;
  }

  /** A denial by a layer is no handler's response, and marks nobody. */
  noteDenial(): void {
    this.#denied = true;
  }

  end(outcome: Outcome): void {
    this.#outcome = outcome;
    this.#runEntries();
    this.#endTurn();
  }

  #runEntries(): void {
    if (this.#outcome === undefined) return;
    const entries = this.#entries.splice(0);
    if (this.#outcome !== "handler") return entries.forEach(({ refund }) => refund?.());
    if (entries.length > 0 && !this.#denied) this.#mark();
    void this.#chargeInTurn(entries);
  }

  /** A layer must see what the earlier ones have charged. */
  async #chargeInTurn(entries: { charge?: () => Promise<void> }[]): Promise<void> {
    for (const { charge } of entries) await charge?.();
  }
}
