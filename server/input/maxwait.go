package input

import "github.com/stint-dev/stint/engine/limit"

// MaxWait parses a maximum wait for limit.Request. Besides a period, it accepts the common spellings of zero, which
// programs send when no time is left before their deadline.
func MaxWait(text []byte) (ns int64, ok bool) {
	switch string(text) {
	case "0", "0s", "0ms":
		return limit.NoWait, true
	}
	if ns, ok := Period(text); ok {
		return ns, true
	}
	if seconds, ok := Units(text); ok && seconds == 0 {
		return limit.NoWait, true
	}
	return 0, false
}
