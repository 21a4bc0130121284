package check

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestEachCauseWarnsOnceAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var e WiringErrors
		var out strings.Builder
		log := slog.New(slog.NewTextHandler(&out, nil))
		for range 121 {
			for c := range numWiringCauses {
				e.Report(log, c)
			}
			<-time.After(time.Second)
		}
		for label, n := range e.All() {
			if lines := strings.Count(out.String(), " cause="+label+" "); n != 121 || lines != 3 {
				t.Errorf("%q: counted %d times and logged %d times, want 121 and 3", label, n, lines)
			}
		}
	})
}
