package limit

import "errors"

// Errors for an invalid limit. Each names the argument and its valid range. They omit the rejected value so that
// validation never allocates.
var (
	ErrCapacity = errors.New("capacity must be 1 to 9007199254740991")
	ErrRate     = errors.New("rate must have a count of 1 to 9007199254740991 and a period of 1 ns to 2^63-1 ns")
	ErrFill     = errors.New("the capacity is too high for the rate: an empty bucket must fill within 146 years")
	ErrLimit    = errors.New("limit must be 1 to 9007199254740991")
	ErrLogLimit = errors.New("limit of a sliding log must be 1 to 1000000")
	ErrPeriod   = errors.New("period must be 1 ms to 2^61 ns (about 73 years)")
)

// Errors for stored state that cannot be read. ErrDamaged means that the state is corrupt.
var (
	ErrDamaged = errors.New("corrupt value")
	// ErrVersion means that the state was written by a newer release.
	ErrVersion = errors.New("a newer version of stint is needed")
)
