package rules

import (
	"strings"
	"testing"
)

func TestALeakyBucketWarnsOfItsDelay(t *testing.T) {
	all, f, err := decodeRequests("r.yaml", []byte("rules:\n- limit: token-bucket 5 1/m\n- limit: leaky-bucket 5 1/m\n"), nil)
	if err != nil || len(all) != 2 {
		t.Fatal(all, err)
	}
	if len(f.warnings) != 1 || !strings.HasPrefix(f.warnings[0].String(), "r.yaml:3:10: gateways do not wait") {
		t.Errorf("warnings: %v", f.warnings)
	}
}
