// Package input parses booleans and text files leniently, and detects numbers that are probably mistakes. Commands,
// flags and every kind of file share it. Rates and durations are in engine/limit.
package input

import (
	"regexp"
	"strings"
)

// Bool parses true, yes, y, on and 1 as true, and false, no, n, off and 0 as false. It ignores letter case.
func Bool(text string) (value, ok bool) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "yes", "y", "on", "1":
		return true, true
	case "false", "no", "n", "off", "0":
		return false, true
	}
	return false, false
}

var groupedRate = regexp.MustCompile(`^([1-9][0-9]{0,2})\.([0-9]{3})(/[0-9a-z]{0,32})?$`)

// RateWarning returns a warning for an ambiguous rate like 1.000/h, which means one per hour but reads as one
// thousand in many countries. It returns "" for any other argument of a valid limit.
func RateWarning(word string) string {
	m := groupedRate.FindStringSubmatch(word)
	if m == nil {
		return ""
	}
	decimal := strings.TrimSuffix(m[1]+"."+strings.TrimRight(m[2], "0"), ".")
	if decimal+m[3] == word {
		decimal += "0" // four decimals are unambiguous
	}
	return "rate '" + word + "' means " + decimal + m[3] + ", not " + m[1] + m[2] + m[3] + ": write one of these"
}
