// Package fused has a fused multiply-add, which TestNoFloatOperationsAreFused must find.
package fused

// MultiplyAdd returns x × y + z.
func MultiplyAdd(x, y, z float64) float64 { return x*y + z }
