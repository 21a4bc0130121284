package check

import (
	"math/rand/v2"
	"testing"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/policy"
)

func TestInlineParserAgreesWithParseInline(t *testing.T) {
	specs := []string{
		"token-bucket:20:100/m", "token-bucket:21:100/m", "token-bucket:20:100/h", "fixed-window:5:1s", "fixed-window:5:1m",
		"sliding-log:5:1m", "calendar-window:9:month", "", "token-bucket:20", "fixed-window:0:1s",
	}
	var parser InlineParser
	var spec []byte // reused, like the buffer of a connection
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		spec = append(spec[:0], specs[random.IntN(len(specs))]...)
		var want policy.Policy
		wantErr := policy.ParseInline(spec, &want)
		got, err := parser.Parse(spec)
		if (err == nil) != (wantErr == nil) || (err == nil && *got != engine.NewPolicy(want)) {
			t.Fatalf("%q: got %+v, %v; want %+v, %v", spec, got, err, want, wantErr)
		}
	}
}
