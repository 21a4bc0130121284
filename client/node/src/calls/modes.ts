import { isFailureModeReason } from "../result.js";

/** Twice the policies that a server can have, which leaves room for those that were deleted. */
const MAX_CLOSED = 20_000;
const MAX_UNCONFIRMED = 4096;
/** The cache key of all inline limits, which have no FAIL option and so share the server's --fail. */
const INLINE = ":";

/** The policies, without tiers, whose failure mode was last seen as `closed` or `local`. */
export class FailureModeCache {
  readonly #closed = new Set<string>();
  /** Policies seen only in a failure mode's replies. They may not exist, and so must not evict the entries of `#closed`. */
  readonly #unconfirmed = new Set<string>();

  /** @param reason the limit's reason in the same reply. */
  learnMode(policy: string, mode: string, reason: string): void {
    const name = policy.includes(":") ? INLINE : policy;
    if (mode !== "closed" && mode !== "local") {
      this.#closed.delete(name);
      this.#unconfirmed.delete(name);
    } else if (!this.#closed.has(name)) {
      if (isFailureModeReason(reason) && name !== INLINE) addRecent(this.#unconfirmed, name, MAX_UNCONFIRMED);
      else addRecent(this.#closed, name, MAX_CLOSED);
    }
  }

  failsClosed(policy: string): boolean {
    const name = policy.includes(":") ? INLINE : policy;
    return this.#closed.has(name) || this.#unconfirmed.has(name);
  }
}

/** Makes a name the newest entry of a set, and evicts the oldest entry if the set exceeds `maxSize`. */
function addRecent(names: Set<string>, name: string, maxSize: number): void {
  names.delete(name);
  names.add(name);
  if (names.size > maxSize) names.delete(names.values().next().value!);
}
