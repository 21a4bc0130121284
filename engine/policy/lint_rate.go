package policy

import (
	"fmt"
	"regexp"
	"strings"
)

var groupedRate = regexp.MustCompile(`^([1-9][0-9]{0,2})\.([0-9]{3})(/[0-9a-z]{0,32})?$`)

// CheckRate returns an error for an ambiguous rate like 1.000/h, which parses as one per hour but reads as one
// thousand in many countries. It returns nil for any other argument of a valid limit. A number like 1.125, with no
// unit and no trailing zero, passes, because that is how programs print a computed rate.
func CheckRate(word string) error {
	m := groupedRate.FindStringSubmatch(word)
	if m == nil {
		return nil
	}
	whole, decimals, unit := m[1], m[2], m[3]
	decimal := strings.TrimSuffix(whole+"."+strings.TrimRight(decimals, "0"), ".")
	if decimal == word {
		return nil
	}
	if decimal+unit == word {
		decimal += "0" // four decimals are unambiguous
	}
	return fmt.Errorf("ambiguous rate '%s': write %s or %s", word, whole+decimals+unit, decimal+unit)
}
