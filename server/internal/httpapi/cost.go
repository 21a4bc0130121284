package httpapi

import (
	"bytes"
	"io"
	"strconv"
	"strings"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/check"
	"github.com/stint-dev/stint/server/rules"
)

// forwardedLength is the header in which a gateway passes on the Content-Length of its caller's request. A check
// usually has no body, so its own Content-Length cannot carry the value. For an unsized body, the value is "chunked".
const forwardedLength = "X-Forwarded-Content-Length"

// cost returns what the request costs under a rule: at least 1, because no request is free. ok is false if the header
// with the cost is missing or unusable, and cause then says which.
func (q *originalRequest) cost(r *rules.Request) (cost int64, cause check.WiringCause, ok bool) {
	if r.CostFrom == "" {
		return r.Cost, 0, true
	}
	cost, found, readable := largestCost(r.CostsIn(q.Header))
	switch {
	case !readable:
		return max(cost, 1), check.WiringBadCost, false
	case strings.EqualFold(r.CostFrom, "Content-Length"):
		cost, ok = q.contentLength(cost)
		return max(cost, 1), check.WiringNoContentLength, ok
	}
	return max(cost, 1), check.WiringNoCost, found
}

// contentLength returns the length of the original request's body. The argument own is the Content-Length of the
// check itself, which is meaningful if the gateway forwards the body. The result is at least own, because the
// caller may have forged the forwardedLength header.
//
// For a request without a body, the gateway must forward an explicit length of 0. An empty body cannot be inferred
// from own == 0, which gateways send with every bodiless check. Nor can it be inferred from the method, because a
// GET can have a body.
func (q *originalRequest) contentLength(own int64) (length int64, known bool) {
	if q.body != nil { // Traefik cannot forward the length, only the body itself, in chunked encoding
		q.bodyLength, _ = io.Copy(io.Discard, q.body) // bounded by readTimeout; on error, count the bytes read so far
		q.body = nil
	}
	own = max(own, q.bodyLength)
	length, found, readable := largestCost(q.Header[forwardedLength])
	return max(length, own), own > 0 || (readable && found)
}

// largestCost returns the largest number among a header's lines, because the caller may have forged one of them.
// found reports whether any line is non-empty, and readable whether all non-empty lines are numbers.
func largestCost(lines []string) (cost int64, found, readable bool) {
	readable = true
	for _, line := range lines {
		if line != "" {
			n, ok := parseCost(line)
			cost, found, readable = max(cost, n), true, readable && ok
		}
	}
	return cost, found, readable
}

// parseCost parses a decimal number such as 900, 900.0 or 9e+02. The result is rounded up and capped at
// limit.MaxUnits.
func parseCost(text string) (n int64, ok bool) {
	number, exponent := text, "0"
	if e := strings.IndexAny(text, "eE"); e >= 0 {
		number, exponent = text[:e], text[e+1:]
	}
	exponent, smaller := strings.CutPrefix(strings.TrimPrefix(exponent, "+"), "-")
	whole, fraction, _ := strings.Cut(strings.TrimPrefix(number, "+"), ".")
	if len(whole)+len(fraction) == 0 || exponent == "" || len(exponent) > 3 || !isDigits(whole) || !isDigits(fraction) || !isDigits(exponent) {
		return 0, false
	}
	shift := 0
	for i := range len(exponent) {
		shift = 10*shift + int(exponent[i]-'0')
	}
	if smaller {
		shift = -shift
	}
	point, roundUp := len(whole)+shift, int64(0)
	for i := range max(point, len(whole)+len(fraction)) {
		var digit int64
		if i < len(whole) {
			digit = int64(whole[i] - '0')
		} else if i-len(whole) < len(fraction) {
			digit = int64(fraction[i-len(whole)] - '0')
		}
		switch {
		case i >= point:
			roundUp = max(roundUp, min(digit, 1))
		case n > limit.MaxUnits/10:
			return limit.MaxUnits, true
		default:
			n = 10*n + digit
		}
	}
	return min(n+roundUp, limit.MaxUnits), true
}

// parseJSONCost parses a well-formed JSON value as an exact integer cost: 3200, 3200.0 and 3.2e3 are equal. If the
// value is not a valid cost, want describes what was expected.
func parseJSONCost(value []byte) (n int64, want string) {
	number, hasMinus := bytes.CutPrefix(value, []byte("-"))
	n, err := input.ParseWhole(number)
	isZero := err == nil && n == 0
	switch {
	case err == input.ErrNotNumber:
		return 0, "a number, without quotes"
	case hasMinus && !isZero:
		return 0, "0 or more"
	case err == input.ErrFraction:
		return 0, "a whole number, so round it"
	case err == input.ErrTooLarge:
		return 0, "at most " + strconv.FormatInt(limit.MaxUnits, 10)
	}
	return n, ""
}

func isDigits(s string) bool { return strings.Trim(s, "0123456789") == "" }
