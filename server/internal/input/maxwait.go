package input

import "github.com/stint-dev/stint/engine/limit"

// MaxWait reads a maximum wait for limit.Request: a period, or zero as programs print what is left of a deadline.
func MaxWait(text []byte) (ns int64, ok bool) {
	switch string(text) {
	case "0", "0.0", "0s", "0ms":
		return limit.NoWait, true
	}
	return Period(text)
}
