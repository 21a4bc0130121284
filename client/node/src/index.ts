// The package ships only as CommonJS, which `import` can also load.
import { removeRequireShim } from "./runtime.js";
import "./web/copies.js"; // lets the middleware of another copy use this copy's limiters

export { addressKey } from "./address.js";
export type { Unsettled } from "./calls/backlog.js";
export { AuthError, Denied, InvalidRequest, LeaseLost, OutOfMemory, StintError, Unavailable, UnknownPolicy } from "./errors.js";
export { header, plainHeader, secretHeader, secretKey } from "./web/keys.js";
export { type LeaseOptions, Limiter, type LimiterOptions, type OpenOptions, type PeekOptions, type ReserveOptions, type WaitOptions } from "./limiter.js";
export type { AsyncMeter, BodyMeter, Meter } from "./reservations/meter.js";
export type { MeterOptions, OpenReservation } from "./reservations/open.js";
export type { GrantOptions, OverrideOptions } from "./calls/plans.js";
export type { Costs, Reservation } from "./reservations/reservation.js";
export type { Limit, LimitResult, Override, Period, Result } from "./result.js";
export type { UnsettledReason } from "./calls/settlement.js";
// Supports default imports in code that is compiled to CommonJS.
export * as default from "./index.js";

removeRequireShim();
