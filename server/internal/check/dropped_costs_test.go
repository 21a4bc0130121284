package check

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"
)

type unforced []string

func (all unforced) EachUnforced(visit func(string)) {
	for _, descriptor := range all {
		visit(descriptor)
	}
}

func TestDroppedCostsAreNamedInOneShortLine(t *testing.T) {
	var e WiringErrors
	rules := unforced{"g", "f", "e", "d", "c", "b", "a\r\n"}
	for _, descriptor := range rules {
		e.NoteZeroHits(rules, descriptor)
		e.NoteDeniedCost(slog.New(slog.DiscardHandler), rules, descriptor)
	}
	if got, want := e.DescribeDroppedCosts(), `"a\r\n", "b", "c", "d", "e" and 2 more`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestRemovedDescriptorsAreForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var e WiringErrors
		for i := range 1000 {
			e.NoteZeroHits(nil, fmt.Sprint(i))
			time.Sleep(costReportWindow / 10)
		}
		if n := len(e.dropped.byDescriptor); n < 10 || n > 22 {
			t.Errorf("%d entries for the 10 descriptors of the last hour", n)
		}
	})
}
