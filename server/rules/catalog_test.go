package rules

import (
	"fmt"
	"strings"
	"testing"
)

// OVERRIDE LIST looks the limit up for each override, and Sync for each domain every second.
func TestFindingTheLimitOfADomainDoesNotWalkItsDescriptors(t *testing.T) {
	allocations := func(n int) float64 {
		var all strings.Builder
		for i := range n {
			fmt.Fprintf(&all, "{key: user, value: u%d, rate_limit: {unit: day, requests_per_unit: 5}},", i)
		}
		c := newSynced(t).sync("", all.String())
		return testing.AllocsPerRun(10, func() { c.Limit([]byte("@d"), []byte("192.0.2.0/24")) })
	}
	if one, many := allocations(1), allocations(100); many > one {
		t.Errorf("%v allocations with 100 descriptors, %v with one", many, one)
	}
}
