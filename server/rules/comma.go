package rules

import (
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"
)

// afterComma matches the text after a comma inside a number, as in 1,000 or 1,5/s. It does not match an IP address
// in a comma-separated list.
var afterComma = regexp.MustCompile(`^[0-9]{1,3}(\.[0-9]+)?($|[^0-9.])`)

// rejectSplitNumber reports an error for {limit: 100,000}, which YAML reads as a limit of 100 and a key 000 without
// a value. content is the rest of a mapping's nodes, starting at a value. It returns the rejoined value and the
// number of extra nodes consumed, which the caller skips to avoid follow-on errors.
func (f *fileParser) rejectSplitNumber(content []*yaml.Node) (value *yaml.Node, skipped int) {
	value = content[0]
	groups := []string{value.Value}
	for rest := content; len(rest) > 2; rest = rest[2:] {
		last := groups[len(groups)-1]
		endsInDigit := strings.TrimRight(last, "0123456789") != last
		isBareKey := rest[1].Line == value.Line && rest[2].Value == "" && isNull(rest[2])
		if !endsInDigit || !isBareKey || !afterComma.MatchString(rest[1].Value) {
			break
		}
		groups = append(groups, rest[1].Value)
		skipped += 2
	}
	if skipped == 0 {
		return value, 0
	}
	f.errorAt(value, "YAML splits %s at the comma: write numbers without commas, like 100000 or 1.5", quote(strings.Join(groups, ",")))
	return newScalarAt(value, strings.Join(groups, "")), skipped
}
