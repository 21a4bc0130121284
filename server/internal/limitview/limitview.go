// Package limitview names the numbers that the limits of all algorithms have, as the engine's internal package view does.
// Code that knows the algorithm can use limit.BucketLimitOf and its kin.
package limitview

import "github.com/stint-dev/stint/engine/limit"

// Units returns the capacity of a bucket, or the limit of any other algorithm.
func Units(l limit.Params) int64 { return limit.WindowLimitOf(l).Limit }

// Period returns the period of a window or of a bucket's rate, the TTL of a lease, or the usual length of a calendar policy's
// windows, ns. A calendar quota's counter has no period: see limit.CalendarLimitOf.
func Period(l limit.Params) int64 { return limit.WindowLimitOf(l).Period }
