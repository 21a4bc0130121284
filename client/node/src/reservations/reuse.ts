// A request ID chosen by the application identifies one attempt. The server would treat a reused ID as a retry, and allow it
// without a charge.
import type { Backlog } from "../calls/backlog.js";
import { cancelCheck } from "../calls/cancel.js";
import { Call } from "../connection/call.js";
import { errorKind } from "../connection/replies.js";
import type { Transport } from "../connection/transport.js";
import { InvalidRequest, isTransient, OutOfMemory } from "../errors.js";
import { isFailureModeReason, isOutcomeUnknown, type Limit, type Limits, parseCheck, parsePeek, type Result } from "../result.js";

const MAX_ID = 128;

export function checkId(id: unknown): string {
  if (typeof id !== "string") throw new InvalidRequest(`an id must be a string, not of type ${typeof id}`);
  const bytes = Buffer.byteLength(id);
  if (bytes < 1 || bytes > MAX_ID) throw new InvalidRequest(`an id must have 1 to ${MAX_ID} bytes, not ${bytes}`);
  return id;
}

/**
 * Sends a check with the application's ID, and throws if the ID was used before. The earlier attempt's charges are not cancelled.
 */
export async function checkWithGivenId(transport: Transport, backlog: Backlog, call: Call, limits: Limits): Promise<Result> {
  const id = call.id!;
  // Look for receipts first, because after a lost reply the check could not distinguish its own receipt from an earlier
  // attempt's.
  await Promise.all(limits.map((limit) => throwIfIdUsed(transport, limit, id)));
  let result: Result;
  try {
    result = parseCheck(await transport.send(call));
  } catch (error) {
    if (isIdConflict(error)) throw makeReuseError(id);
    cancelCheck(backlog, call, limits, error as Error);
    throw error;
  }
  // During a partial outage, a denial also reports `repeat` for the limits that this check has charged.
  const partial = !result.allowed && result.limits.some(({ reason }) => isFailureModeReason(reason));
  const wasResent = call.uncertain || isOutcomeUnknown(result);
  if (!wasResent && !partial && result.limits.some(({ reason }) => reason === "repeat")) {
    // Another attempt used this ID between the lookup and the check. Leases may belong to that attempt, so they are not released.
    const isOurs = result.limits.map(({ reason, lease }) => reason !== "repeat" && lease === undefined);
    cancelCheck(backlog, call, limits.filter((_, i) => isOurs[i]), { ...result, limits: result.limits.filter((_, i) => isOurs[i]) });
    throw makeReuseError(id);
  }
  if (!result.allowed) cancelCheck(backlog, call, limits, result);
  return result;
}

async function throwIfIdUsed(transport: Transport, { policy, key }: Limit, id: string): Promise<void> {
  let reply: unknown;
  try {
    reply = await transport.send(new Call("limit", [policy, key, "0", "ID", id, "PEEK"], Infinity));
  } catch (error) {
    if (isIdConflict(error)) throw makeReuseError(id);
    if (isTransient(error) && !(error instanceof OutOfMemory)) throw error;
    return; // if any other error matters, the check itself reports it
  }
  if (parsePeek(policy, reply).reason === "repeat") throw makeReuseError(id);
}

/** Reports whether the error says that the ID is already settled, or has a receipt with a different cost. */
function isIdConflict(error: unknown): boolean {
  const kind = errorKind(error);
  return kind === "id_used" || kind === "id_settled";
}

function makeReuseError(id: string): InvalidRequest {
  return new InvalidRequest(`the ID ${JSON.stringify(id)} was used before: give each attempt an ID of its own`);
}
