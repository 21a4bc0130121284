package check

import (
	"strings"
	"testing"
)

// The tree of the whole file could take more memory than the server has, whose container the command may share.
func TestKindOfALargeFlowMappingIsToldWithoutParsingIt(t *testing.T) {
	list := strings.Repeat("1,", 20_000) + "1"
	for want, text := range map[string]string{
		kindEnvoy: `{"domain": "d", "metadata": [` + list + "]}", kindRules: "{rules: [" + list + "]}", kindPolicies: `{ "policies":{` + list + "}}",
	} {
		var kind string
		allocs := testing.AllocsPerRun(1, func() { kind, _ = KindOf("f", []byte(text), nil) })
		if kind != want || allocs > 5000 {
			t.Errorf("%q after %v allocations, want %q", kind, allocs, want)
		}
	}
}
