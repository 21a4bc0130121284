// The package is CommonJS alone, which `import` loads too. So there is one copy of each class, and instanceof works.
export { addressKey } from "./address.js";
export type { Unsettled } from "./backlog.js";
export { AuthError, Denied, InvalidRequest, LeaseLost, OutOfMemory, StintError, Unavailable, UnknownPolicy } from "./errors.js";
export { header } from "./keys.js";
export { Limiter, type LimiterOptions, type OpenOptions, type PeekOptions, type ReserveOptions, type WaitOptions } from "./limiter.js";
export type { AsyncMeter, Meter } from "./meter.js";
export type { MeterOptions, OpenReservation } from "./open.js";
export type { GrantOptions, OverrideOptions } from "./plans.js";
export type { Costs, Reservation } from "./reservation.js";
export type { Limit, LimitResult, Override, Period, Result } from "./result.js";
export type { UnsettledReason } from "./settlement.js";
// Compilers to CommonJS accept a default import, and look for it here.
export * as default from "./index.js";
