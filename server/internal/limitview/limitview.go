// Package limitview provides named accessors for the limit parameters that all algorithms share, like the engine's
// internal package view. Code that knows the algorithm can use limit.BucketLimitOf and similar functions.
package limitview

import "github.com/stint-dev/stint/engine/limit"

// Units returns the capacity of a bucket, or the limit of any other algorithm.
func Units(l limit.Params) int64 { return limit.WindowLimitOf(l).Limit }

// Period returns the period of a window or of a bucket's rate, the TTL of a lease, or the usual length of a
// calendar policy's windows, in nanoseconds. A calendar quota's counter has no period: see limit.CalendarLimitOf.
func Period(l limit.Params) int64 { return limit.WindowLimitOf(l).Period }
