package input

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/engine/limit"
)

// unit is a size suffix and its number of bytes.
type unit struct {
	name  string
	bytes int64
}

// sizeUnits are the size suffixes that options accept. Suffixes with an "i" are powers of 1,024, and the others are
// powers of 1,000.
var sizeUnits = []unit{
	{"tib", 1 << 40}, {"gib", 1 << 30}, {"mib", 1 << 20}, {"kib", 1 << 10},
	{"ti", 1 << 40}, {"gi", 1 << 30}, {"mi", 1 << 20}, {"ki", 1 << 10},
	{"tb", 1e12}, {"gb", 1e9}, {"mb", 1e6}, {"kb", 1e3},
	{"t", 1e12}, {"g", 1e9}, {"m", 1e6}, {"k", 1e3},
	{"b", 1}, {"", 1},
}

// redisUnits take precedence over sizeUnits where Redis's syntax is expected. In Redis, kb, mb and gb are powers of
// 1,024.
var redisUnits = []unit{{"gb", 1 << 30}, {"mb", 1 << 20}, {"kb", 1 << 10}}

// maxDecimals limits the decimal places of a size, so that multiplying them by the unit cannot overflow: 10^6 TiB
// is below 2^60.
const maxDecimals = 6

// ParseSize parses a size option into bytes, ignoring case: 1048576, 512MiB, 512Mi, 1.5GiB, 1GB, 2g. The result is
// rounded down to whole bytes. The error describes the accepted formats.
func ParseSize(text string) (int64, error) { return parseSize(text, nil) }

// ParseRedisSize is like ParseSize, but reads kb, mb and gb as Redis does.
func ParseRedisSize(text string) (int64, error) { return parseSize(text, redisUnits) }

// parseSize is like ParseSize, but preferredUnits take precedence over sizeUnits.
func parseSize(text string, preferredUnits []unit) (int64, error) {
	written := strings.TrimSpace(text)
	errInvalid := fmt.Errorf("%q is not a size: want bytes (1048576) or a number with a unit (512MiB, 1.5GiB, 1GB)", written)
	number := strings.TrimRight(written, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ ")
	name := strings.ToLower(strings.TrimSpace(written[len(number):]))
	factor := int64(0)
	for _, units := range [][]unit{preferredUnits, sizeUnits} {
		for _, u := range units {
			if factor == 0 && u.name == name {
				factor = u.bytes
			}
		}
	}
	whole, decimals, point := strings.Cut(number, ".")
	n, err := strconv.ParseUint(whole, 10, 63)
	if err != nil || factor == 0 || int64(n) > math.MaxInt64/factor {
		return 0, errInvalid
	}
	size := int64(n) * factor
	if !point {
		return size, nil
	}
	part, err := strconv.ParseUint(decimals, 10, 63)
	if err != nil || len(decimals) > maxDecimals || factor == 1 {
		return 0, errInvalid
	}
	scale := int64(1)
	for range decimals {
		scale *= 10
	}
	rest := int64(part) * factor / scale // the fractional part in bytes, less than one unit
	if size > math.MaxInt64-rest {
		return 0, errInvalid
	}
	return size + rest, nil
}

// FormatSize formats a size so that ParseSize can read it, using the largest unit that divides the size evenly.
func FormatSize(bytes int64) string {
	for _, u := range []unit{{"TiB", 1 << 40}, {"TB", 1e12}, {"GiB", 1 << 30}, {"GB", 1e9}, {"MiB", 1 << 20}, {"MB", 1e6}, {"KiB", 1 << 10}, {"KB", 1e3}} {
		if bytes != 0 && bytes%u.bytes == 0 {
			return strconv.FormatInt(bytes/u.bytes, 10) + u.name
		}
	}
	return strconv.FormatInt(bytes, 10)
}

// FormatDuration formats a duration so that ParseDuration can read it, without trailing zero units: 1s, 5m, 1h30m.
func FormatDuration(d time.Duration) string {
	if d == 0 {
		return "0"
	}
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = s[:len(s)-2]
	}
	if strings.HasSuffix(s, "h0m") {
		s = s[:len(s)-2]
	}
	return s
}

// ParseDuration parses a duration option: 250ms, 30s, 5m, 1h30m, 1d, or plain seconds as in Redis's configuration.
// The error describes the accepted formats.
func ParseDuration(text string) (time.Duration, error) {
	written := strings.TrimSpace(text)
	if n, err := strconv.ParseUint(written, 10, 32); err == nil {
		return time.Duration(n) * time.Second, nil
	}
	// Go's duration syntax accepts a few extra forms, such as .5s and 30m1h, which existing configurations may use.
	if d, err := time.ParseDuration(written); err == nil && d >= 0 && written[0] != '+' {
		return d, nil
	}
	if ns, ok := limit.ParseDuration([]byte(written)); ok {
		return time.Duration(ns), nil
	}
	return 0, fmt.Errorf("%q is not a duration: want a number with a unit (250ms, 30s, 5m, 1h30m, 1d) or plain seconds (30)", written)
}

// ParseBool parses a boolean option, ignoring case: true, yes, y, on or 1, and false, no, n, off or 0.
func ParseBool(text string) (bool, error) {
	value, ok := Bool(text)
	if !ok {
		return false, fmt.Errorf("%q is neither true nor false", text)
	}
	return value, nil
}

// FormatSeconds writes a duration that ParseDuration can read: if possible in plain seconds, for tools that
// expect a number.
func FormatSeconds(d time.Duration) string {
	if d%time.Second == 0 {
		return strconv.FormatInt(int64(d/time.Second), 10)
	}
	return d.String()
}
