import { stripTier } from "../names.js";
import { isFailureModeReason } from "../result.js";

/** Twice the policies that a server can have, which leaves room for those that were deleted. */
const MAX_CLOSED = 20_000;
const MAX_UNCONFIRMED = 4096;
/** Bounds the probes for policies that are named at run time, perhaps by a caller. */
const MAX_UNPINNED = 1024;
/** The cache key of all inline limits, which have no FAIL option and so share the server's --fail. */
const INLINE = ":";

/** The policies, without tiers, whose failure mode was last seen as `closed` or `local`. */
export class FailureModeCache {
  readonly #closed = new Set<string>();
  /** Policies seen only in a failure mode's replies. They may not exist, and so must not evict the entries of `#closed`. */
  readonly #unconfirmed = new Set<string>();

  /** @param reason the limit's reason in the same reply. */
  learnMode(policy: string, mode: string, reason: string): void {
    const name = modeName(policy);
    if (mode !== "closed" && mode !== "local") {
      this.#closed.delete(name);
      this.#unconfirmed.delete(name);
    } else if (!this.#closed.has(name)) {
      if (isFailureModeReason(reason) && name !== INLINE) addRecent(this.#unconfirmed, name, MAX_UNCONFIRMED);
      else addRecent(this.#closed, name, MAX_CLOSED);
    }
  }

  failsClosed(policy: string): boolean {
    const name = modeName(policy);
    return this.#closed.has(name) || this.#unconfirmed.has(name);
  }
}

/** The policies whose failure modes are kept up to date. Each is stored without its tier, under the name of its mode. */
export class WatchedPolicies {
  readonly #pinned = new Map<string, string>();
  readonly #unpinned = new Map<string, string>();

  /** Adds a policy for good. Returns it without its tier, or undefined if it was pinned already. */
  pin(policy: string): string | undefined {
    const untiered = stripTier(policy);
    const name = modeName(untiered);
    if (this.#pinned.has(name)) return undefined;
    this.#pinned.set(name, untiered);
    this.#unpinned.delete(name);
    return untiered;
  }

  /** Adds a policy that was named at run time, if there is capacity. */
  add(policy: string): void {
    if (this.#pinned.has(policy) || this.#unpinned.size >= MAX_UNPINNED) return;
    const untiered = stripTier(policy);
    const name = modeName(untiered);
    if (!this.#pinned.has(name)) this.#unpinned.set(name, untiered);
  }

  /** Removes a policy that does not exist, unless it is pinned. */
  forget(policy: string): void {
    this.#unpinned.delete(modeName(policy));
  }

  forgetUnpinned(): void {
    this.#unpinned.clear();
  }

  list(): string[] {
    return [...this.#pinned.values(), ...this.#unpinned.values()];
  }
}

function modeName(policy: string): string {
  return policy.includes(":") ? INLINE : policy;
}

/** Makes a name the newest entry of a set, and evicts the oldest entry if the set exceeds `maxSize`. */
function addRecent(names: Set<string>, name: string, maxSize: number): void {
  names.delete(name);
  names.add(name);
  if (names.size > maxSize) names.delete(names.values().next().value!);
}
