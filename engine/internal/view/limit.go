// Package view provides named accessors for the integer fields of the engine's records.
//
// Every kind of limit is stored as the three integers of a limit.Params, and every small state as the three words
// of a limit.Value. Code that does not define or store these records uses the accessors below. All functions are
// inlined.
//
//	record                       view
//	a limit of any kind          Units
//	the limit of a policy        Period, and Rate for a bucket
//	a calendar window            Start, End, Length
//	the amount of a raise        Raise
//	a calendar quota's counter   Quota
//	a Redis integer              NumberOf
//	a reset marker               MarkOf
//	a bucket or another window   limit.Value.Bucket, Fixed and Sliding
//	a receipt                    package receipt
//
// A calendar quota's limit has two forms. In a policy, a tier or an override, the limit has a Period. In a request,
// a counter or a receipt, the limit is one window with a Start and an End. policy.Policy.At converts the first form
// to the second.
package view

import "github.com/stint-dev/stint/engine/limit"

// Units returns the capacity of a bucket, or the limit of any other algorithm.
func Units(l limit.Params) int64 { return l.A }

// SetUnits sets the capacity of a bucket, or the limit of any other algorithm.
func SetUnits(l *limit.Params, units int64) { l.A = units }

// Period returns the duration in a limit, in ns. Depending on the algorithm, this is the length of a window, the
// period of a bucket's rate, the TTL of a lease, or the usual length of a calendar window.
func Period(l limit.Params) int64 { return l.C }

// SetPeriod sets the period in ns; see Period.
func SetPeriod(l *limit.Params, period int64) { l.C = period }

// Rate returns the refill rate of a bucket. Rate.Count is 0 for policies with other algorithms.
func Rate(l limit.Params) limit.Rate { return limit.Rate{Count: l.B, Period: l.C} }

// SetRate sets the refill rate of a bucket.
func SetRate(l *limit.Params, rate limit.Rate) {
	l.B = rate.Count
	l.C = rate.Period
}

// Start returns the first instant of a calendar window, unix ns.
func Start(window limit.Params) int64 { return window.B }

// End returns the first instant after a calendar window, unix ns.
func End(window limit.Params) int64 { return window.C }

// Length returns the length of a calendar window, or the Period of a calendar policy, ns.
func Length(window limit.Params) int64 { return window.C - window.B }

// Raise returns the factor, or the added units, of an override that raises a limit.
func Raise(l limit.Params) int64 { return l.A }

// SetRaise sets the factor, or the added units, of an override that raises a limit.
func SetRaise(l *limit.Params, amount int64) { l.A = amount }
